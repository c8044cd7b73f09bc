package cluster

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// commitNotice is how soon a leader that has nothing else to send tells its
// followers what is committed. A proposer on a follower waits for it.
const commitNotice = 5 * time.Millisecond

// Node is this program's membership in the cluster. Its methods may be called
// concurrently.
type Node struct {
	o       Options
	self    identity
	machine *catalog.StateMachine
	catalog *catalog.Catalog // of machine
	fsm     *fsm
	store   *store
	trans   transport
	raft    *raft.Raft
	started atomic.Pointer[raft.Raft] // raft, for what Raft itself calls
	session *session
	health  *health
	life    string                 // random, of this run
	found   uint64                 // how far the log reached when it was opened; 0: there was none
	cluster atomic.Pointer[string] // who the cluster is, when this node knows
	gate    atomic.Bool            // Raft may talk: see takePart
	vouched vouched
	book    book
	waits   atomic.Pointer[string] // why this node takes no part yet
	leader  *leaderWatch

	dog       *watchdog
	unfit     atomic.Bool // see condition
	exhausted atomic.Bool // see condition.Exhausted
	reports   atomic.Pointer[conditions]

	settledBy atomic.Pointer[time.Time] // see raftLogger

	leaderless atomic.Bool // the last read found no leader

	appliedBefore uint64 // the last entry that an earlier run is known to have applied

	rebalanced time.Time               // when a group last moved; of duty
	storage    atomic.Pointer[Storage] // see GoBy

	ctx       context.Context // ends with Close
	cancel    context.CancelFunc
	wg        sync.WaitGroup
	fatalOnce sync.Once
	closeOnce sync.Once
	closeErr  error
}

// Open starts the node: it recovers the catalog from its folder, joins the
// others and registers itself as soon as there is a leader. It returns before
// there is one.
func Open(o Options) (_ *Node, err error) {
	if err := o.defaults(); err != nil {
		return nil, err
	}
	if err := refuseCorruptLog(o.Dir); err != nil {
		return nil, err
	}
	n := &Node{o: o, machine: catalog.NewStateMachine(), health: newHealth(o.Now), rebalanced: o.Now()}
	n.catalog = n.machine.Catalog()
	n.ctx, n.cancel = context.WithCancel(context.Background())
	defer func() {
		if err != nil {
			n.stop()
		}
	}()
	n.dog = newWatchdog(o.Timeouts.Hang, n.fatal)
	if n.store, err = openStore(o.Dir, o.Logger, n.dog, n.appended, n.fatal); err != nil {
		return nil, err
	}
	if n.self, err = loadIdentity(o.Dir, o.ID); err != nil {
		return nil, err
	}
	n.setCluster(n.self.Cluster)
	n.appliedBefore = n.readApplied()
	var client catalog.ClientID
	_, _ = rand.Read(client[:])
	n.session, n.life = newSession(client), hex.EncodeToString(client[:])
	n.run(func() { n.dog.run(n.ctx.Done()) })
	members, err := n.comeIn()
	if err != nil {
		return nil, err
	}
	if err := n.startRaft(); err != nil {
		return nil, err
	}
	n.serve()
	n.run(n.screenRequests)
	if n.found == 0 && len(members.Servers) == 0 {
		n.run(n.joinCluster)
	} else {
		n.run(func() { n.takePart(members) })
		n.run(func() { n.register() })
	}
	n.run(n.pingAll)
	n.run(n.probeStorage)
	n.run(n.yieldDuty)
	n.run(n.duty)
	n.run(n.memberDuty)
	n.run(n.moveDuty)
	n.run(n.nameDuty)
	n.run(n.lockClockDuty)
	n.run(n.seek)
	n.run(n.watchFolder)
	n.run(n.noteApplied)
	n.run(n.replayWithoutQuorum)
	return n, nil
}

func (n *Node) startRaft() error {
	cfg := raft.DefaultConfig()
	cfg.LocalID = raft.ServerID(n.o.ID)
	cfg.Logger = n.raftLogger()
	t := n.o.Timeouts
	cfg.HeartbeatTimeout, cfg.ElectionTimeout, cfg.LeaderLeaseTimeout = t.Heartbeat, t.Heartbeat, t.Heartbeat
	cfg.SnapshotThreshold, cfg.TrailingLogs = t.SnapshotEvery, t.SnapshotEvery
	cfg.MaxAppendEntries = 256
	cfg.BatchApplyCh = true
	cfg.CommitTimeout = commitNotice
	cfg.NoLegacyTelemetry = true
	cfg.ShutdownOnRemove = false // a removed node ends by itself, with a reason

	n.beginSettling()
	n.trans = newTransport(n)
	n.store.log = wakingLog{n.store.log, n.trans.followers}
	n.fsm = &fsm{machine: n.machine, fatal: n.fatal, applied: n.applied}
	r, err := n.store.start(cfg, n.fsm, n.trans, n.o.Logger)
	if err != nil {
		return err
	}
	n.raft = r
	n.started.Store(r)
	n.leader = watchLeader(r)
	return nil
}

// patiently runs f, but waits for it no longer than limit.
func (n *Node) patiently(f func() error, limit time.Duration) bool {
	done := make(chan struct{})
	go func() { defer close(done); _ = f() }()
	select {
	case <-done:
		return true
	case <-time.After(limit):
		return false
	}
}

func (n *Node) run(f func()) { n.wg.Go(f) }

// fatal tells the program once that this node must end.
func (n *Node) fatal(err error) {
	n.fatalOnce.Do(func() {
		n.o.Logger.Error("fatal error, shutting down", "error", err, "hint", redoubt.Hint(err))
		go n.o.OnFatal(err)
	})
}

// ID is the node's own ID.
func (n *Node) ID() redoubt.NodeID { return n.o.ID }

// Catalog is the node's own copy of what the cluster agreed on.
func (n *Node) Catalog() *catalog.Catalog { return n.catalog }

// Changed returns a channel that is closed at the catalog's next change.
func (n *Node) Changed() <-chan struct{} { return n.catalog.Changed() }

// IsLeader reports whether this node believes to lead.
func (n *Node) IsLeader() bool { return n.raft.State() == raft.Leader }

// Leader returns the present leader, as far as this node knows; false if it knows none.
func (n *Node) Leader() (Peer, bool) {
	addr, id := n.raft.LeaderWithID()
	return Peer{ID: redoubt.NodeID(id), Addr: string(addr)}, id != ""
}

// Snapshot writes a snapshot of the catalog now, so that a restart reads less log.
func (n *Node) Snapshot() error {
	err := n.raft.Snapshot().Error()
	if err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return fail("take a catalog snapshot on node", string(n.o.ID), err, "")
	}
	return nil
}

// Close leaves the cluster's conversation and closes the store. A leader
// hands over first, so that the others need not wait for an election. RPC
// server, pool and the port stay open; their methods answer ErrClosed.
func (n *Node) Close() error {
	n.closeOnce.Do(func() {
		if n.raft.State() == raft.Leader {
			n.patiently(n.raft.LeadershipTransfer().Error, 3*n.o.Timeouts.Heartbeat) // the others elect one in any case
		}
		n.closeErr = n.stop()
	})
	return n.closeErr
}

// stop ends everything that was started, in the reverse order.
func (n *Node) stop() error {
	n.cancel()
	var err error
	if n.raft != nil {
		if !n.patiently(func() error { err = n.raft.Shutdown().Error(); return err }, n.o.Timeouts.Hang) {
			// The disk hangs. What Raft still holds must not be closed under it.
			return fail("close cluster node", string(n.o.ID), fmt.Errorf("raft did not stop: %w", redoubt.ErrFailed), "stop the redoubtd process")
		}
		n.leader.close()
	}
	if n.trans.NetworkTransport != nil {
		n.trans.CloseStreams()
		_ = n.trans.Close()
	} else {
		_ = n.o.RaftListener.Close()
	}
	n.wg.Wait()
	if n.store != nil {
		n.store.close()
	}
	if err != nil {
		return fail("close cluster node", string(n.o.ID), err, "")
	}
	return nil
}
