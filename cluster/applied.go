package cluster

// Raft forgets at a restart which entries were committed. A node therefore notes its last applied
// entry in a file, so that divergesAt can refuse a leader that would replace it. The file is not
// synced: an old or damaged note only protects fewer entries.

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

const (
	appliedFile    = "applied"
	appliedVersion = 1
	appliedSize    = 1 + 8 + 8 + 4
)

// appliedNote returns the file's content for an entry, or nil if the log does not have that entry.
func (n *Node) appliedNote(index uint64) []byte {
	var e raft.Log
	if n.store.log.GetLog(index, &e) != nil {
		return nil
	}
	b := binary.BigEndian.AppendUint64([]byte{appliedVersion}, index)
	b = binary.BigEndian.AppendUint64(b, e.Term)
	return binary.BigEndian.AppendUint32(b, redoubt.Checksum(append(fingerprint(&e), b...)))
}

// readApplied returns the noted index, or 0 unless the note describes an entry of this log.
func (n *Node) readApplied() uint64 {
	b, err := os.ReadFile(filepath.Join(n.o.Dir, appliedFile))
	if err != nil || len(b) != appliedSize {
		return 0
	}
	if index := binary.BigEndian.Uint64(b[1:]); bytes.Equal(b, n.appliedNote(index)) {
		return index
	}
	return 0
}

// noteApplied updates the file at most once a second, and when the node closes.
func (n *Node) noteApplied() {
	noted, failing := n.appliedBefore, false
	for {
		closing, changed := n.ctx.Err() != nil, n.catalog.Changed()
		if index := n.catalog.Index(); index > noted {
			err := n.writeApplied(index)
			if err != nil && !failing {
				n.o.Logger.Warn("cannot record the last applied Raft entry", "err", err)
			}
			noted, failing = index, err != nil
		}
		if closing {
			return
		}
		select {
		case <-changed:
			_ = uptime.Sleep(n.ctx, time.Second)
		case <-n.ctx.Done():
		}
	}
}

func (n *Node) writeApplied(index uint64) error {
	f, err := os.OpenFile(filepath.Join(n.o.Dir, appliedFile), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(n.appliedNote(index))
	return errors.Join(err, f.Close())
}
