package cluster

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// Alone makes the node whose folder dir is the only member of its cluster. The others
// must be lost, and never come back: they could go on as a cluster of their own. It gets
// another identity, so that they are refused. What was in the node's log counts as
// committed. No node may run in the folder; a crash on the way leaves it as it was, or done.
func Alone(dir string, log *slog.Logger) error {
	const op = "form a single-node cluster from node"
	c, err := ReadCatalog(dir)
	if err != nil {
		return err
	}
	me, ok := c.Catalog.Node(c.ID)
	switch {
	case c.Damage != nil:
		return fail(op, string(c.ID), c.Damage, "run `redoubt rescue` to extract the disks from the data directory without changing it")
	case !ok || !me.State.Member():
		return fail(op, string(c.ID), fmt.Errorf("the node is not a member of the cluster: %w", redoubt.ErrState), "")
	}
	s, err := openStore(dir, log, newWatchdog(time.Minute, func(error) {}), func([]*raft.Log) {}, func(error) {})
	if err != nil {
		return err
	}
	defer s.close()
	// Who the cluster is, is learned from the catalog again.
	who, err := loadIdentity(dir, c.ID)
	if err != nil {
		return err
	}
	who.Version, who.Cluster = 1, ""
	if err := who.write(dir); err != nil {
		return err
	}
	cfg := raft.DefaultConfig()
	cfg.LocalID, cfg.Logger, cfg.NoLegacyTelemetry = raft.ServerID(c.ID), newRaftLogger(log), true
	_, trans := raft.NewInmemTransport(raft.ServerAddress(me.Addr))
	f := &survivor{id: c.ID}
	f.machine, f.fatal, f.applied = catalog.NewStateMachine(), func(error) {}, func(catalog.Command) {}
	only := raft.Configuration{Servers: []raft.Server{{ID: cfg.LocalID, Address: raft.ServerAddress(me.Addr)}}}
	if err := raft.RecoverCluster(cfg, f, s.log, s.stable, s.snapshots, trans, only); err != nil {
		return fail(op, string(c.ID), errors.Join(err, trans.Close()), "")
	}
	return trans.Close()
}

// survivor is the state machine of a recovery, whose snapshot is that of the node alone.
type survivor struct {
	fsm
	id redoubt.NodeID
}

// Snapshot implements raft.FSM.
func (s *survivor) Snapshot() (raft.FSMSnapshot, error) {
	var raw [16]byte
	_, _ = rand.Read(raw[:]) // never fails
	s.machine.Survivor(s.id, hex.EncodeToString(raw[:]))
	return s.fsm.Snapshot()
}
