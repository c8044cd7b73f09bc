package dropped

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

const (
	indexFile    = "index"
	indexVersion = 2

	// A table leaves a twentieth of its file system free, but no more than maxReserve bytes.
	reserveShare = 20
	maxReserve   = 1 << 30
)

// gapID identifies a gap.
type gapID struct {
	Journal string      `json:"journal"`
	From    redoubt.LSN `json:"from"`
	Since   int64       `json:"since"`
}

// index describes a table. Its file holds a CRC-32C and then this as JSON.
type index struct {
	Version  int                      `json:"version"`
	Gap      gapID                    `json:"gap"`
	UpTo     redoubt.LSN              `json:"up_to"`    // the last record that was applied
	Included redoubt.LSN              `json:"included"` // the journal's head at the last call of Include
	Complete bool                     `json:"complete"`
	Disks    map[redoubt.DiskID]*disk `json:"disks"`
}

func decodeIndex(b []byte) (x index, err error) {
	if len(b) < 4 || le.Uint32(b) != redoubt.Checksum(b[4:]) || json.Unmarshal(b[4:], &x) != nil || x.Disks == nil {
		return index{}, fmt.Errorf("the checksum index is damaged: %w", redoubt.ErrCorrupt)
	}
	if x.Version < 1 || x.Version > indexVersion {
		return index{}, fmt.Errorf("the checksum index has the unsupported format version %d: %w", x.Version, redoubt.ErrVersion)
	}
	for id, d := range x.Disks {
		if d == nil {
			return index{}, fmt.Errorf("the checksum index has no data for disk %d: %w", id, redoubt.ErrCorrupt)
		}
		d.changed = map[uint32]*page{}
	}
	return x, nil
}

// store is the content of a table and its files.
type store struct {
	index
	dir   string
	saved redoubt.LSN // UpTo of the index file
}

func (s *store) disk(id redoubt.DiskID) *disk {
	if s.Disks[id] == nil {
		s.Disks[id] = &disk{changed: map[uint32]*page{}}
	}
	return s.Disks[id]
}

func (s *store) changedPages() (n int) {
	for _, d := range s.Disks {
		n += len(d.changed)
	}
	return n
}

func (s *store) openFile(id redoubt.DiskID, flag int) (vfs.File, error) {
	return vfs.OS.OpenFile(filepath.Join(s.dir, fmt.Sprintf("disk-%d", id)), os.O_RDWR|flag, 0o600)
}

// load opens the saved table, if there is one.
func (s *store) load() error {
	b, err := os.ReadFile(filepath.Join(s.dir, indexFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	if s.index, err = decodeIndex(b); err != nil {
		return err
	}
	s.saved = s.UpTo
	for id, d := range s.Disks {
		if d.file, err = s.openFile(id, 0); err != nil {
			return err
		}
		if err := d.checkHeader(); err != nil {
			return err
		}
	}
	return nil
}

// save makes the table durable.
func (s *store) save() (err error) {
	if err := s.prepareDir(); err != nil {
		return err
	}
	for id, d := range s.Disks {
		if d.file != nil {
			err = d.checkHeader()
		} else if d.file, err = s.openFile(id, os.O_CREATE|os.O_TRUNC); err == nil {
			err = vfs.OS.SyncDir(s.dir)
		}
		if err == nil {
			err = d.save(s.UpTo)
		}
		if err != nil {
			return err
		}
	}
	s.Version = indexVersion
	b, err := json.Marshal(s.index)
	if err != nil {
		return err
	}
	s.saved = s.UpTo
	return vfs.WriteAtomic(vfs.OS, filepath.Join(s.dir, indexFile), append(le.AppendUint32(nil, redoubt.Checksum(b)), b...))
}

// prepareDir creates the directory, unless the changed pages could take space that journals need.
func (s *store) prepareDir() error {
	const blockSize = 4096 // each page may allocate a block of the file system
	parent := filepath.Dir(s.dir)
	if free, total, err := vfs.Space(parent); err == nil && free < min(maxReserve, total/reserveShare)+uint64(s.changedPages())*blockSize {
		return fmt.Errorf("the file system of %s has only %d MiB free", parent, free>>20)
	}
	if err := os.Mkdir(s.dir, 0o700); errors.Is(err, fs.ErrExist) {
		return nil
	} else if err != nil {
		return err
	}
	return vfs.OS.SyncDir(parent)
}

// close closes the files and forgets the entries.
func (s *store) close() {
	for _, d := range s.Disks {
		if d.file != nil {
			_ = d.file.Close() // everything that matters was synced
		}
	}
	s.Disks = map[redoubt.DiskID]*disk{}
}

// reset deletes the table and begins an empty one that follows the record upTo.
func (s *store) reset(gap gapID, upTo redoubt.LSN, complete bool) error {
	s.close()
	s.index, s.saved = index{Version: indexVersion, Gap: gap, UpTo: upTo, Complete: complete, Disks: s.Disks}, 0
	return os.RemoveAll(s.dir)
}
