package cluster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
	"go.etcd.io/bbolt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// walMetaStore is raft-wal's meta database. When it is loaded it finishes what
// the log could not: raft-wal seals a full file with the batch that fills it, and
// makes the next file later. If that did not happen it takes the full file for
// the one to append to, and each append fails for ever.
type walMetaStore struct {
	metadb.BoltMetaDB
	checked bool
}

// Load implements types.MetaStore.
func (m *walMetaStore) Load(dir string) (types.PersistentState, error) {
	if !m.checked {
		if err := checkMetaLength(filepath.Join(dir, metadb.FileName)); err != nil {
			return types.PersistentState{}, err
		}
		m.checked = true
	}
	s, err := m.BoltMetaDB.Load(dir)
	if err != nil || len(s.Segments) == 0 {
		return s, err
	}
	tail := &s.Segments[len(s.Segments)-1]
	full, err := sealed(filepath.Join(dir, segment.FileName(*tail)), tail)
	if err != nil || !full {
		return s, err
	}
	now := time.Now()
	if now.Before(tail.CreateTime) {
		now = tail.CreateTime
	}
	tail.SealTime = now
	s.Segments = append(s.Segments, types.SegmentInfo{ID: s.NextSegmentID, BaseIndex: tail.MaxIndex + 1, MinIndex: tail.MaxIndex + 1,
		SizeLimit: walSegment, Codec: wal.CodecBinaryV1, CreateTime: now})
	s.NextSegmentID++
	return s, m.CommitState(s)
}

// checkMetaLength refuses a truncated database. bbolt maps the file, so it would end the process
// with SIGBUS.
func checkMetaLength(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return nil // Load creates the file, or reports the error
	}
	db, err := bbolt.Open(path, 0, &bbolt.Options{ReadOnly: true})
	if err == nil {
		err = errors.Join(db.View(func(tx *bbolt.Tx) error {
			if tx.Size() > info.Size() {
				return fmt.Errorf("the file is truncated to %d of %d bytes", info.Size(), tx.Size())
			}
			return nil
		}), db.Close())
	}
	if err != nil && !redoubt.IsExhausted(err) {
		return fmt.Errorf("%s: %w: %w", path, err, redoubt.ErrCorrupt)
	}
	return err
}

// Close does nothing: the database stays open while a log is opened again.
func (m *walMetaStore) Close() error { return nil }

// sealed reports whether a log file that counts as unsealed has its index, and
// completes what is known of it. An index that a crash cut off is taken away:
// raft-wal would take the file for full.
func sealed(path string, s *types.SegmentInfo) (bool, error) {
	if !s.SealTime.IsZero() {
		return false, nil
	}
	raw, err := vfs.ReadFile(vfs.OS, path, walFileMax)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil // it was named, and not made
	}
	if err != nil {
		return false, err
	}
	end := 0
	for {
		next, index, ok := readBatch(raw, end)
		if !ok {
			break
		}
		if index > 0 {
			s.IndexStart = uint64(index) + walFrameSize
			s.MaxIndex = s.BaseIndex + uint64(binary.LittleEndian.Uint32(raw[index+4:]))/4 - 1
			return true, nil
		}
		end = next
	}
	index := tornIndex(raw, end)
	if index == 0 {
		return false, nil
	}
	if laterBatch(raw, end) {
		return false, damaged("%s: the batch of entries at offset %d is damaged", filepath.Base(path), end)
	}
	return false, clearFrom(path, int64(index), len(raw)-index)
}

// tornIndex returns where there is an index behind the last whole batch, or 0.
func tornIndex(raw []byte, at int) int {
	for at = max(at, walHeaderSize); at+walFrameSize <= len(raw); {
		length := int64(binary.LittleEndian.Uint32(raw[at+4:]))
		switch raw[at] {
		case frameIndex:
			return at
		case frameEntry:
			if length > int64(len(raw)-at-walFrameSize) {
				return 0
			}
			at += walFrameSize + (int(length)+7)&^7
		case frameCommit:
			at += walFrameSize
		default:
			return 0
		}
	}
	return 0
}

// clearFrom writes zeros over n bytes of a file.
func clearFrom(path string, at int64, n int) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(make([]byte, n), at)
	return errors.Join(err, f.Sync(), f.Close())
}
