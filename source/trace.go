package source

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// A trace is left on each image file, as an extended attribute, so that a
// data_dir that is not mounted, or is an old one, is found out. Some file systems
// cannot bear one, and a device has it elsewhere, see deviceTrace; a copy of the file
// has another inode, and its trace says nothing.
type trace struct {
	Version int    `json:"v"`
	Store   string `json:"store"` // ID of the folder of groups
	Start   uint64 `json:"start"` // journalMark.Start
	StartID uint32 `json:"start_id,omitempty"`
	Inode   uint64 `json:"inode"` // 0: of a device
	Device  string `json:"device,omitempty"`
	// Epoch and Applied are a position that the journal has reached. After a clean close it is the
	// last record that the image holds.
	Epoch   redoubt.Epoch `json:"epoch,omitempty"`
	Applied redoubt.LSN   `json:"applied,omitempty"`
	// Modified is the file's mtime as a running writer last saw it. Idle says that the file then
	// held every record up to Applied.
	Modified int64 `json:"mtime,omitempty"`
	Idle     bool  `json:"idle,omitempty"`

	disk     string
	unsynced bool // it is written without a sync, which would write back the whole image
}

// after reports whether the trace names a later position than the journal's head.
func (t trace) after(head redoubt.Position) bool {
	return t.Epoch > head.Epoch || t.Epoch == head.Epoch && t.Applied > head.LSN
}

// applyDelay bounds the time from a journal record, or from a write to an image, to the next write
// to that image.
const applyDelay = time.Minute

// explains reports whether the writer that left the trace and then crashed can have given the file
// this mtime. head and headTime describe its last record.
func (t trace) explains(modified int64, head redoubt.Position, headTime int64) bool {
	switch {
	case t.Modified == 0 || t.Epoch != head.Epoch || modified == t.Modified:
		return true
	case t.Idle && t.Applied == head.LSN:
		return false
	}
	return modified > t.Modified && modified <= max(t.Modified, headTime)+int64(applyDelay)
}

const (
	traceName    = "user.redoubt"
	traceVersion = 1
	traceMost    = 256 // bytes
	// storeFile is in the folder of groups. No group can have that name.
	storeFile = "@id"
)

// parseTrace returns ok false for what says nothing about the file.
func parseTrace(b []byte, inode uint64) (t trace, ok bool) {
	err := json.Unmarshal(b, &t)
	return t, err == nil && t.Version == traceVersion && t.Inode == inode
}

func readTrace(path string) (t trace, ok bool, err error) {
	b := make([]byte, traceMost)
	n, err := unix.Getxattr(path, traceName, b)
	switch {
	case errors.Is(err, unix.ENODATA), errors.Is(err, unix.ENOTSUP), errors.Is(err, unix.ERANGE), errors.Is(err, unix.EPERM):
		return t, false, nil
	case err != nil:
		return t, false, &os.PathError{Op: "getxattr", Path: path, Err: err}
	}
	m, _, err := markImage(path)
	if err != nil || m.Inode == 0 {
		return t, false, err
	}
	t, ok = parseTrace(b[:n], m.Inode)
	return t, ok, nil
}

func writeTrace(path string, t trace) error {
	b, err := json.Marshal(t)
	if err != nil {
		return err
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	err = unix.Fsetxattr(int(f.Fd()), traceName, b, 0)
	if t.unsynced {
		return errors.Join(err, f.Close())
	}
	// The sync also makes the file's mtime durable, which the next start compares.
	return errors.Join(err, f.Sync(), f.Close())
}

// readTraces returns those of the group's images and devices. fresh says that the
// devices are new ones, whatever they were before.
func (o *opening) readTraces(fresh bool) (out []trace, err error) {
	for _, d := range withImages(o.cfg.Disks) {
		t, ok, err := readTrace(d.Path)
		if err == nil && !ok && !fresh {
			t, ok, err = o.host.readDeviceTrace(d.Path)
		}
		if err != nil {
			return nil, err
		}
		if t.disk = d.Name; ok {
			out = append(out, t)
		}
	}
	return out, nil
}

// leaveTraces marks the disks. One that cannot be marked is served all the same.
func (c *core) leaveTraces(disks []DiskConfig, store string, start uint64) {
	for _, d := range withImages(disks) {
		c.leaveTrace(d, trace{Store: store, Start: start})
	}
}

func (c *core) leaveTrace(d DiskConfig, t trace) {
	m, _, err := markImage(d.Path)
	t.Version, t.StartID, t.Inode, t.Device = traceVersion, c.startID, m.Inode, m.Device
	switch {
	case err != nil:
	case m.Inode != 0:
		err = writeTrace(d.Path, t)
	case m.Device != "":
		err = c.host.writeDeviceTrace(t)
	}
	if err != nil && !errors.Is(err, unix.ENOTSUP) && !errors.Is(err, unix.EPERM) {
		c.complain("cannot record which data_dir the disk's image belongs to; without that record, redoubtd may not detect an unmounted data_dir at its next start", "disk", d.Name, "err", err)
	}
}

// traceAt returns the trace that store has left on the image at path, or the zero trace if
// none can be read.
func (c *core) traceAt(path, store string) trace {
	t, ok, err := readTrace(path)
	if err == nil && !ok {
		t, ok, err = c.host.readDeviceTrace(path)
	}
	if err != nil || !ok || t.Store != store {
		return trace{}
	}
	return t
}

// wipeTraces takes the marks off disks that are not protected any more. One that stays
// is in the way of another data_dir only, which says how to get past it.
func (c *Config) wipeTraces(disks []DiskConfig) {
	for _, d := range withImages(disks) {
		_ = unix.Removexattr(d.Path, traceName)
		if t, ok, _ := c.readDeviceTrace(d.Path); ok {
			_ = os.Remove(c.deviceTrace(t.Device))
		}
	}
}

// store is the content of storeFile.
type store struct {
	Version int    `json:"version"`
	ID      string `json:"id"`
}

// readStore returns the ID of the folder of groups, empty if it has none.
func readStore(dir string) (string, error) {
	const hint = "redoubtd uses this damaged file to recognise its data_dir. Check that the right file system is mounted at data_dir, then remove the file; redoubtd creates a new one"
	var s store
	path := filepath.Join(dir, storeFile)
	found, err := readJSON(path, &s, "read", hint)
	if found && s.ID == "" {
		err = &redoubt.Error{Op: "read", Object: path, Err: redoubt.ErrCorrupt, Hint: hint}
	}
	return s.ID, err
}

// openStore is readStore, and gives the folder an ID at the first start. It is asked
// at each attempt to open a group: the folder may have been mounted since the last.
func (c *Config) openStore() (string, error) {
	dir := c.storeDir()
	c.naming.Lock()
	defer c.naming.Unlock()
	if id, err := readStore(dir); err != nil || id != "" {
		return id, err
	}
	s := store{Version: 1, ID: randomID()}
	if err := vfs.MakeDir(vfs.OS, dir, 1); err != nil {
		return "", err
	}
	return s.ID, writeJSON(filepath.Join(dir, storeFile), s)
}

// The trace of a block device, which can bear no extended attribute, is a file in
// Config.DeviceTraces. Its name follows from that of the device.
func (c *Config) deviceTrace(name string) string {
	sum := sha256.Sum256([]byte(name))
	return filepath.Join(c.DeviceTraces, hex.EncodeToString(sum[:16])+".json")
}

// readDeviceTrace returns ok false if path leads to no device, or to one that has none.
func (c *Config) readDeviceTrace(path string) (t trace, ok bool, err error) {
	if c.DeviceTraces == "" {
		return t, false, nil
	}
	for _, name := range deviceNames(path) {
		b, err := os.ReadFile(c.deviceTrace(name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return t, false, err
		}
		if t, ok = parseTrace(b, 0); ok && t.Device == name {
			return t, true, nil
		}
	}
	return trace{}, false, nil
}

func (c *Config) writeDeviceTrace(t trace) error {
	if c.DeviceTraces == "" {
		return nil
	}
	if err := vfs.MakeDir(vfs.OS, c.DeviceTraces, 1); err != nil {
		return err
	}
	return writeJSON(c.deviceTrace(t.Device), t)
}
