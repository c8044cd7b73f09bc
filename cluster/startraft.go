package cluster

import (
	"errors"
	"fmt"
	"log/slog"
	"strconv"

	"github.com/hashicorp/raft"

	"github.com/redoubt-dr/redoubt"
)

// start starts Raft from the newest snapshot that can be read and the log behind it.
func (s *store) start(cfg *raft.Config, f raft.FSM, trans raft.Transport, log *slog.Logger) (*raft.Raft, error) {
	r, err := newRaft(cfg, f, s, trans)
	if first, ferr := s.log.FirstIndex(); err != nil && ferr == nil && first == 1 { // the log has all: no snapshot is needed
		if dropped, derr := s.snapshots.dropNewer(0); derr == nil && len(dropped) > 0 {
			log.Warn("no catalog snapshot is readable; rebuilding the catalog from the Raft log", "removed", dropped, "error", err)
			r, err = newRaft(cfg, f, s, trans)
		}
	}
	if err != nil {
		return nil, fail("start Raft on node", string(cfg.LocalID), err,
			"run `redoubt debug catalog verify` on the cluster directory to find the damaged file; if other nodes still have the catalog, run: redoubt node replace "+string(cfg.LocalID)+" NEW")
	}
	used, err := strconv.ParseUint(r.Stats()["last_snapshot_index"], 10, 64)
	if err == nil {
		var dropped []string
		if dropped, err = s.snapshots.dropNewer(used); len(dropped) > 0 {
			log.Warn("a catalog snapshot is unreadable; rebuilt the catalog from the previous snapshot and the Raft log", "removed", dropped)
		}
	}
	if err != nil {
		return nil, fail("start Raft on node", string(cfg.LocalID), errors.Join(err, r.Shutdown().Error()), "")
	}
	return r, nil
}

// newRaft returns as an error what raft panics with: an entry that the snapshot
// needs is not in the log.
func newRaft(cfg *raft.Config, f raft.FSM, s *store, trans raft.Transport) (r *raft.Raft, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("the Raft log lacks entries that are needed after the newest readable snapshot: %v: %w", p, redoubt.ErrCorrupt)
		}
	}()
	return raft.NewRaft(cfg, f, s.log, s.stable, s.snapshots, trans)
}
