package groups

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/source"
)

// Spec is what the host says of a group.
type Spec struct {
	Name     string            `json:"name"`
	Disks    []Disk            `json:"disks"`
	Labels   map[string]string `json:"labels,omitempty"`
	Settings map[string]string `json:"settings,omitempty"` // by config.GroupKeys
}

// Disk is a config.Disk as it is stored.
type Disk struct {
	Name   string `json:"name"`
	Path   string `json:"path"`
	Format string `json:"format,omitempty"`
	// CapturedSize is set instead of Path, so that an older version cannot open the VM's disk as an image.
	CapturedSize config.Size `json:"captured_size,omitempty"`
}

// record is a group of this host.
type record struct {
	Spec
	// Purge says that the group is none: it was deleted, or its creation is not complete.
	// What there is of it on this host is to be removed.
	Purge bool `json:"purge,omitempty"`

	inFile bool     // of the configuration: it is not stored
	notes  []string // warnings for the command that has just created it
}

// stored is the list of the groups that commands have made; see docs/internals/formats/groups.md.
type stored struct {
	Serial uint64   `json:"serial"` // rises with each change; 0: there was none
	Groups []record `json:"groups"`
}

const (
	storeHead    = "redoubt-groups %d %08x" // version, CRC32C of what follows the line
	storeVersion = 1
	maxStore     = 16 << 20 // bytes
)

func (s stored) encode() ([]byte, error) {
	body, err := json.MarshalIndent(s, "", " ")
	body = append(body, '\n')
	b := fmt.Appendf(nil, storeHead+"\n%s", storeVersion, redoubt.Checksum(body), body)
	if len(b) > maxStore {
		return nil, fmt.Errorf("the list of groups would be larger than %s: %w", config.Size(maxStore), redoubt.ErrInvalid)
	}
	return b, err
}

func decode(b []byte) (s stored, err error) {
	head, body, _ := bytes.Cut(b, []byte("\n"))
	var version, sum uint32
	_, err = fmt.Sscanf(string(head), storeHead, &version, &sum)
	switch {
	case version > storeVersion:
		return stored{}, redoubt.ErrVersion
	case err != nil || version == 0 || sum != redoubt.Checksum(body) || json.Unmarshal(body, &s) != nil:
		return stored{}, redoubt.ErrCorrupt
	}
	for _, g := range s.Groups {
		if redoubt.ValidName("group", g.Name) != nil {
			return stored{}, redoubt.ErrCorrupt
		}
	}
	return s, nil
}

// store keeps the list twice: in data_dir, and where it is found when that is not mounted.
// Not beside the configuration: the daemon's unit makes /etc read-only.
type store struct{ main, spare string }

func storeOf(c *config.Config, host source.Config) store {
	sum := sha256.Sum256([]byte(c.Name + " " + filepath.Clean(c.DataDir)))
	return store{filepath.Join(c.DataDir, "groups.list"), filepath.Join(host.DeviceTraces, fmt.Sprintf("%x.list", sum[:16]))}
}

// load returns the newer list, and the file that does not hold it, if there is one.
func (st store) load() (s stored, stale string, err error) {
	s, err = read(st.main)
	spare, spareErr := read(st.spare)
	switch {
	case errors.Is(err, redoubt.ErrVersion), errors.Is(spareErr, redoubt.ErrVersion):
		return stored{}, "", &redoubt.Error{Op: "read", Object: st.main, Err: redoubt.ErrVersion, Hint: "reinstall the newer version of redoubtd that wrote this file"}
	case spare.Serial > s.Serial:
		// It may be behind the list that is gone: nothing is deleted on its word.
		spare.Groups = slices.DeleteFunc(spare.Groups, func(rec record) bool { return rec.Purge })
		return spare, st.main, nil
	case spare.Serial < s.Serial:
		return s, st.spare, nil
	case s.Serial == 0 && errors.Is(spareErr, redoubt.ErrCorrupt):
		return s, "", errors.Join(err, spareErr)
	}
	return s, "", err
}

// read returns an empty list if there is no file.
func read(path string) (s stored, err error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err != nil {
		return s, err
	}
	defer func() { _ = f.Close() }()
	b, err := io.ReadAll(io.LimitReader(f, maxStore))
	if err == nil {
		s, err = decode(b)
	}
	if err != nil {
		return s, &redoubt.Error{Op: "read", Object: path, Err: err,
			Hint: "restore the file from a backup and reload redoubtd; or move it away, reload, and create the groups again with the same names and disks, which reuses their journals"}
	}
	return s, nil
}

func write(path string, b []byte) error {
	if err := vfs.MakeDir(vfs.OS, filepath.Dir(path), 1); err != nil {
		return err
	}
	return vfs.WriteAtomic(vfs.OS, path, b)
}
