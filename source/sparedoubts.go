package source

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"reflect"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/disk/trust"
)

// spareDoubts lists a group's doubted images outside data_dir. The journal has the same list, but
// it can be lost, restored or deleted with its group before the secondary site has heard of a change.
type spareDoubts struct {
	Version    int      `json:"version"`
	Start      uint64   `json:"start"` // the start that wrote the list
	StartID    uint32   `json:"start_id"`
	Images     []string `json:"images"`
	Uncompared bool     `json:"uncompared,omitempty"` // the doubt is trust.Observed
	Checksum   uint32   `json:"checksum"`
}

const spareDoubtsVersion = 1

func (d spareDoubts) sum() uint32 {
	d.Checksum = 0
	b, _ := json.Marshal(d) // these types cannot fail
	return redoubt.Checksum(b)
}

func parseSpareDoubts(b []byte) (d spareDoubts, err error) {
	if json.Unmarshal(b, &d) != nil || d.Version != spareDoubtsVersion || d.Checksum != d.sum() {
		return spareDoubts{}, fmt.Errorf("the file is damaged, or from a newer version: %w", redoubt.ErrCorrupt)
	}
	return d, nil
}

func (c *core) spareDoubtsPath() string {
	return strings.TrimSuffix(c.spareTracePath(), ".json") + ".doubts"
}

// saveDoubts brings the list up to date, and removes it if it is empty. The caller holds inspecting.
func (in *interference) saveDoubts() error {
	if in.start == 0 || !in.watchesDisks || in.host.DeviceTraces == "" {
		return nil
	}
	d := spareDoubts{Version: spareDoubtsVersion, Start: in.start, StartID: in.startID, Uncompared: in.verify.trust().Worst().Doubt == trust.Observed}
	images := in.watched()
	for _, disk := range in.authority.identity().Disks {
		if im := images[disk.ID]; im != nil && in.verify.doubts(disk.ID) {
			d.Images = append(d.Images, im.Path())
		}
	}
	if d.Checksum = d.sum(); reflect.DeepEqual(d, in.savedDoubts) {
		return nil
	}
	var err error
	if len(d.Images) == 0 {
		err = os.RemoveAll(in.spareDoubtsPath()) // no sync: if it returns, it only causes a warning
	} else if err = vfs.MakeDir(vfs.OS, in.host.DeviceTraces, 1); err == nil {
		err = writeJSON(in.spareDoubtsPath(), d)
	}
	if err == nil {
		in.savedDoubts = d
	}
	return err
}

// recallDoubts takes over the list if the journal does not know the start that wrote it.
// If the list is damaged, all images are in doubt.
func (in *interference) recallDoubts() error {
	if in.host.DeviceTraces == "" {
		return nil
	}
	b, err := os.ReadFile(in.spareDoubtsPath())
	if err != nil { // the disks are served without that directory too
		if !errors.Is(err, fs.ErrNotExist) {
			in.complain("cannot read which images were changed outside Redoubt", "err", err)
		}
		return nil
	}
	d, damaged := parseSpareDoubts(b)
	if id, known := in.recorded.StartIDs[d.Start]; known && id == d.StartID {
		return nil
	}
	for id, im := range in.watched() {
		cause := "image " + im.Path() + " may have been changed outside Redoubt before the journal was replaced"
		switch {
		case damaged != nil:
			err = in.verify.report(trust.SuspectedChange, fmt.Sprintf("the list of changed images in %s cannot be used: %v", in.spareDoubtsPath(), damaged), id)
		case !slices.Contains(d.Images, im.Path()):
		case d.Uncompared:
			err = in.verify.report(trust.ObservedChange, cause, id)
		default: // a verification has shown the change to the operator, or it may come from a restore
			err = in.verify.report(trust.PossibleChange, cause, id)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
