package digest

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

const (
	// savedFile exists only between a clean close and the next open.
	savedFile    = "closed"
	savedVersion = 1
	// A host's sums take at most this part of their file system, which in a rescue system is memory.
	// They need 48 MiB for each TiB. Chunks whose sums do not fit are read by every comparison.
	sumsPart = 4
)

// saved is what a Tracker has in memory. Its file holds a CRC-32C and then this as JSON.
type saved struct {
	Version int                             `json:"version"`
	Stamp   string                          `json:"stamp"`
	Disks   map[redoubt.DiskID]*trackedDisk `json:"disks"`
}

func decodeSaved(b []byte) (s saved, ok bool) {
	if len(b) < 4 || binary.LittleEndian.Uint32(b) != redoubt.Checksum(b[4:]) || json.Unmarshal(b[4:], &s) != nil {
		return saved{}, false
	}
	return s, s.Version == savedVersion && s.Disks != nil
}

// OpenTracker is like NewTracker, but for a host. It keeps the sums in dir if the last tracker there was saved
// with the same stamp. The stamp must change with every write, whichever program version makes it.
func OpenTracker(dir, stamp string, settle func()) (*Tracker, error) {
	t, path := NewTracker(dir, settle), filepath.Join(dir, savedFile)
	t.part = hostPart
	if _, size, err := vfs.Space(filepath.Dir(dir)); err == nil && size > 0 {
		t.room = size / sumsPart / uint64(entryLen)
	}
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return t, os.RemoveAll(dir)
	}
	// Remove the file durably first: it must not vouch for the tables after a crash.
	if err := errors.Join(os.Remove(path), vfs.OS.SyncDir(dir)); err != nil {
		return nil, err
	}
	s, ok := decodeSaved(b)
	if !ok || s.Stamp != stamp {
		return t, os.RemoveAll(dir)
	}
	t.disks = s.Disks
	return t, nil
}

// Save lets the next OpenTracker keep the sums. Nothing may use the tracker or write to its disks
// afterwards.
func (t *Tracker) Save(stamp string) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	tables := 0
	for id, d := range t.disks {
		if d == nil || !d.Stored {
			continue
		}
		tables++
		if err := tableOf(t.dir, id, t.cipher).sync(); err != nil {
			return err
		}
	}
	if tables == 0 {
		return nil
	}
	b, err := json.Marshal(saved{Version: savedVersion, Stamp: stamp, Disks: t.disks})
	if err != nil {
		return err
	}
	return vfs.WriteAtomic(vfs.OS, filepath.Join(t.dir, savedFile), append(binary.LittleEndian.AppendUint32(nil, redoubt.Checksum(b)), b...))
}
