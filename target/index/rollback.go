package index

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
)

// A catalog that was restored from a backup gets the forgotten writes again, but they can be
// divided into segments differently. A run's tag cannot show that if its last segment turns out the
// same. So the index records how far the catalog's log has come, and starts afresh if that log is
// ever shorter.

const (
	appliedFile    = "applied"
	appliedVersion = 1
	appliedLen     = 16
)

func encodeApplied(applied uint64) []byte {
	le := binary.LittleEndian
	b := le.AppendUint64(le.AppendUint32(nil, appliedVersion), applied)
	return le.AppendUint32(b, redoubt.Checksum(b))
}

// decodeApplied returns 0 for anything that encodeApplied has not made.
func decodeApplied(b []byte) uint64 {
	le := binary.LittleEndian
	if len(b) != appliedLen || le.Uint32(b) != appliedVersion || le.Uint32(b[12:]) != redoubt.Checksum(b[:12]) {
		return 0
	}
	return le.Uint64(b[4:])
}

// noteApplied is called before a run is built. It does not sync, because a value that is a few
// seconds old still exposes any older backup.
func (x *Index) noteApplied() error {
	if x.o.Applied == nil {
		return nil
	}
	x.appliedMu.Lock()
	defer x.appliedMu.Unlock()
	x.applied = max(x.applied, x.o.Applied()) // after a restart, the catalog replays its log
	f, err := x.o.FS.OpenFile(filepath.Join(x.dir, appliedFile), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(encodeApplied(x.applied), 0)
	return errors.Join(err, f.Close())
}

// discardIfAhead deletes the numbered files if the catalog has forgotten segments that they may
// cover. It returns those that are left.
func (x *Index) discardIfAhead(numbers []uint64) ([]uint64, error) {
	if x.o.Applied == nil {
		return numbers, nil
	}
	name := filepath.Join(x.dir, appliedFile)
	f, err := x.o.FS.OpenFile(name, os.O_RDONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return numbers, nil
	} else if err != nil {
		return nil, err
	}
	b := make([]byte, appliedLen)
	n, _ := f.ReadAt(b, 0) // a power cut can leave it short
	if x.applied = decodeApplied(b[:n]); x.applied <= x.o.LogEnd {
		return numbers, f.Close()
	}
	x.o.Logger.Warn("the catalog is older than the index, as after a restore from a backup; rebuilding the index", "dir", x.dir)
	x.applied, err = 0, f.Close()
	for _, number := range numbers {
		err = errors.Join(err, x.o.FS.Remove(runFiles.Name(x.dir, number)))
	}
	if err := errors.Join(err, x.o.FS.SyncDir(x.dir)); err != nil {
		return nil, err
	}
	return nil, x.o.FS.Remove(name)
}
