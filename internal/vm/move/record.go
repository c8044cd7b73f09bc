package move

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/shell"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// record is what the host keeps of a machine; see docs/internals/formats/moves.md.
type record struct {
	Name       string                 `json:"name,omitempty"` // of the machine, for the hook's messages
	Plan       *plan                  `json:"plan,omitempty"` // nil: no move is unfinished
	Protection *protection            `json:"protection,omitempty"`
	Originals  []original             `json:"originals,omitempty"`
	Policies   map[string]errorPolicy `json:"error_policies,omitempty"` // by target, as before the protection
	Formats    map[string]string      `json:"formats,omitempty"`        // by export, as before the protection
	libvirt.Exclusions
}

type errorPolicy struct {
	Write string `json:"write,omitempty"`
	Read  string `json:"read,omitempty"`
}

// direction is named as its command.
type direction string

const (
	protect direction = "protect"
	release direction = "release"
)

type plan struct {
	Direction  direction         `json:"direction"`
	Group      string            `json:"group"`
	NewGroup   bool              `json:"new_group,omitempty"`
	AnyName    bool              `json:"any_name,omitempty"` // the operator has not chosen the group's
	Labels     map[string]string `json:"labels,omitempty"`
	Settings   map[string]string `json:"settings,omitempty"`
	Socket     string            `json:"socket,omitempty"`     // of the group, once that has the images
	Definition *image            `json:"definition,omitempty"` // of vm.DefinitionDisk, if it comes or goes
	Disks      []disk            `json:"disks"`
	Made       bool              `json:"made,omitempty"`   // the images exist
	Paused     int32             `json:"paused,omitempty"` // the run of the machine that the move may have paused
	Cancelled  bool              `json:"cancelled,omitempty"`
	By         string            `json:"by,omitempty"` // who asked through Remote, which continues the move after a restart
}

// command returns what the operator has typed to move the machine of that name.
func (p *plan) command(name string) string {
	return fmt.Sprintf("redoubt vm %s %s", p.Direction, shell.Word(name))
}

// disk is one that is moved.
type disk struct {
	Target   string `json:"target"`
	Export   string `json:"export"`
	From     string `json:"from"`               // see libvirt.Address
	Original string `json:"original,omitempty"` // the file or device behind From
	XML      string `json:"xml"`                // its element in the definition before the move
	Image    image  `json:"image"`
}

const (
	recordHead    = "redoubt-move %d %08x" // version, CRC32C of what follows the line
	recordVersion = 2
	maxRecord     = 16 << 20 // bytes
)

func (r record) encode() []byte {
	body, _ := json.MarshalIndent(r, "", " ") // strings and numbers
	version := uint32(1)
	if r.Plan.hasMetadata() { // a program that knows only version 1 would take the images for raw
		version = 2
	}
	return seal(version, append(body, '\n'))
}

func seal(version uint32, body []byte) []byte {
	return fmt.Appendf(nil, recordHead+"\n%s", version, redoubt.Checksum(body), body)
}

func decode(b []byte) (r record, _ error) {
	head, body, _ := bytes.Cut(b, []byte("\n"))
	var version, sum uint32
	if _, _ = fmt.Sscanf(string(head), recordHead, &version, &sum); version > recordVersion {
		return r, redoubt.ErrVersion
	}
	if version == 0 || !bytes.Equal(b, seal(version, body)) || json.Unmarshal(body, &r) != nil {
		return record{}, redoubt.ErrCorrupt
	}
	return r, nil
}

func (h *Host) recordPath(d *libvirt.Domain) string { return filepath.Join(h.records, d.Config.UUID) }

// readRecord returns an empty record for a machine that was never moved.
func readRecord(path string) (r record, _ error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	} else if err != nil {
		return r, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxRecord))
	if err == nil {
		r, err = decode(b)
	}
	if err != nil {
		return r, &redoubt.Error{Op: "read", Object: path, Err: err,
			Hint: "this text file lists the VM's old images and any unfinished disk move. Move the file elsewhere: it is not needed to run the VM or for redoubt vm release"}
	}
	return r, nil
}
