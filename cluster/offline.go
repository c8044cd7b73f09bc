package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// Copy is what a node's folder knows of the catalog.
type Copy struct {
	ID      redoubt.NodeID
	Catalog *catalog.Catalog
	// Damage says why the log was not read to its end; nil: it was. The catalog is as
	// it was at some time in any case.
	Damage error
	// CutShort says why the log may once have been longer, although Raft would accept it as it is.
	CutShort error
}

// ReadCatalog reads the catalog from a node's folder: its newest snapshot that can be
// read and the log behind it. What nobody knows to be committed is in it, too. It
// writes nothing; no node should run in the folder.
func ReadCatalog(dir string) (*Copy, error) {
	who, err := readIdentity(dir)
	if err != nil {
		return nil, err
	}
	meta, err := readMeta(dir)
	if err != nil {
		return nil, err
	}
	m, at, snapErr := restoreNewest(dir)
	c := &Copy{ID: who.ID, Catalog: m.Catalog()}
	_, c.CutShort = verifyFrames(dir) // eachLive takes a corrupt frame for the end of the log
	for i := range meta.Files {
		c.Damage = eachLive(dir, &meta.Files[i], func(l *raft.Log) error {
			switch {
			case l.Index <= at:
				return nil
			case l.Index != at+1:
				return fail("read raft log", dir, damaged("the Raft log is not consecutive: entry %d follows entry %d", l.Index, at), "")
			}
			at = l.Index
			if l.Type != raft.LogCommand {
				return nil
			}
			v, err := catalog.DecodeEnvelope(l.Data)
			if err == nil {
				m.Apply(l.Index, v)
			}
			return err
		})
		if errors.Is(c.Damage, os.ErrNotExist) && meta.Files[i].SealTime.IsZero() {
			c.CutShort, c.Damage = c.Damage, nil // deleted, or a crash came before it was created
		}
		if c.Damage != nil {
			break
		}
	}
	if snapErr != nil && at == 0 { // the log has not all of it either
		return nil, snapErr
	}
	return c, nil
}

// restoreNewest returns the newest snapshot that can be read, and up to which entry it goes.
func restoreNewest(dir string) (*catalog.StateMachine, uint64, error) {
	paths, err := listSnapshots(dir)
	if err != nil {
		return nil, 0, err
	}
	index := map[string]uint64{}
	for _, path := range paths {
		var m raft.SnapshotMeta
		b, err := vfs.ReadFile(vfs.OS, filepath.Join(path, "meta.json"), boltMax)
		if err == nil && json.Unmarshal(b, &m) == nil {
			index[path] = m.Index
		}
	}
	slices.SortFunc(paths, func(a, b string) int { return int(index[b]) - int(index[a]) })
	m := catalog.NewStateMachine()
	for _, path := range paths {
		f, oerr := os.Open(filepath.Join(path, snapshotFile))
		if oerr == nil {
			oerr = errors.Join(m.Restore(f), f.Close())
		}
		if oerr == nil && index[path] > 0 {
			return m, index[path], nil
		}
		err = fail("read snapshot", path, errors.Join(oerr, redoubt.ErrCorrupt), "")
	}
	return m, 0, err
}

// eachLive calls fn for what counts of a log file: what Raft took back is in it, too.
func eachLive(dir string, s *types.SegmentInfo, fn func(*raft.Log) error) error {
	codec := &wal.BinaryCodec{}
	return segment.NewFiler(filepath.Join(dir, walDir), walfs.New()).DumpSegment(s.BaseIndex, s.ID, 0, 0, func(_ types.SegmentInfo, e types.LogEntry) (bool, error) {
		if e.Index < s.MinIndex || s.MaxIndex > 0 && e.Index > s.MaxIndex {
			return true, nil
		}
		var l raft.Log
		if err := codec.Decode(e.Data, &l); err != nil {
			return false, fmt.Errorf("log entry %d cannot be decoded: %w: %w", e.Index, err, redoubt.ErrCorrupt)
		}
		return true, fn(&l)
	})
}
