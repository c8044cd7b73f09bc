package target

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/complaint"
	"github.com/redoubt-dr/redoubt/internal/base/waitlock"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/gc"
	"github.com/redoubt-dr/redoubt/target/history"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/pace"
	"github.com/redoubt-dr/redoubt/target/peers"
	"github.com/redoubt-dr/redoubt/target/repair"
	"github.com/redoubt-dr/redoubt/target/scrub"
	"github.com/redoubt-dr/redoubt/target/segment"
	"github.com/redoubt-dr/redoubt/target/shards"
	"github.com/redoubt-dr/redoubt/target/thin"
	"github.com/redoubt-dr/redoubt/target/view"
)

// Store is one node's part of the secondary site. All methods may be called
// concurrently.
type Store struct {
	o       Options
	node    *cluster.Node
	catalog *catalog.Catalog
	log     *segment.Log
	idx     *index.Index
	peers   *peers.Peers
	shards  *shards.Site
	repair  *repair.Repairer
	scrub   *scrub.Scrubber
	garbage *gc.Collector
	views   *view.Reader
	history *history.History
	thin    *thin.Thinner
	leases  *thin.Leases

	comparing *pace.Pacer // reads for comparisons

	trials trials // of the newest points

	complaints complaint.Causes // of what sources do as often as they like

	disputed sync.Map // by group: the stored ship.Fingerprint that a delivery has contradicted

	room    *semaphore.Weighted // bytes of pending deltas
	kick    chan struct{}       // wakes the committer
	counter counters

	mu         sync.Mutex
	streams    map[redoubt.GroupID]*stream
	joining    map[redoubt.GroupID]*waitlock.Mutex // one Hello at a time
	shares     shares
	contacts   map[redoubt.GroupID]Contact
	claims     map[redoubt.GroupID]*claim
	successors map[redoubt.GroupID]claim // lives that only deliveries speak for
	opened     uint64                    // streams so far
	closed     bool

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// Open opens the node's store and starts to follow the catalog. The caller
// closes it before the cluster node.
func Open(o Options) (*Store, error) {
	if err := o.defaults(); err != nil {
		return nil, err
	}
	s := &Store{o: o, node: o.Node, catalog: o.Node.Catalog(),
		room: semaphore.NewWeighted(o.PendingBytes), kick: make(chan struct{}, 1),
		streams: map[redoubt.GroupID]*stream{}, joining: map[redoubt.GroupID]*waitlock.Mutex{}, contacts: map[redoubt.GroupID]Contact{}, claims: map[redoubt.GroupID]*claim{}, successors: map[redoubt.GroupID]claim{}, leases: thin.NewLeases()}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	var err error
	if s.log, err = segment.Open(filepath.Join(o.Dir, "shards"), segment.Options{FS: o.FS, Logger: o.Logger, FileSize: o.LogFileSize, CacheBytes: o.ListBytes}); err != nil {
		return nil, err
	}
	s.idx, err = index.Open(filepath.Join(o.Dir, "index"), index.Options{FS: o.FS, Logger: o.Logger, Heads: s, Gone: s.firstLeft, Tag: shards.Tags(s.catalog), Reclaim: o.IndexReclaim, CacheBytes: o.IndexBytes})
	if err != nil {
		s.log.Close()
		return nil, err
	}
	s.peers = peers.New(s.ctx, peers.Options{Self: o.ID, Catalog: s.catalog, Pool: o.Pool, RPC: o.RPC, Logger: o.Logger, Now: o.Now, Tick: o.Tick,
		Back: func() { s.repair.SweepSoon() }, Failed: s.log.Err, Room: s.left, Belongs: o.Node.Belongs})
	s.shards = shards.New(shards.Options{Self: o.ID, Log: s.log, Peers: s.peers, Catalog: s.catalog, Cluster: s.node, Logger: o.Logger, HeadBytes: o.HeadBytes,
		Rotten: func(id segment.ID, forget func() error) error { return s.repair.Rotten(id, forget) },
		Help:   func(ctx context.Context, n int64) (func(), error) { return s.repair.Help(ctx, n) }})
	s.repair = repair.New(s.ctx, repair.Options{Self: o.ID, Log: s.log, Shards: s.shards, Catalog: s.catalog, Cluster: s.node, Logger: o.Logger, Tick: o.Tick,
		Most: o.RepairBytes, Bound: o.RepairLag, Lag: s.ingestLag, Give: s.giveWay})
	s.scrub = scrub.New(s.ctx, scrub.Options{Self: o.ID, Dir: o.Dir, FS: o.FS, Log: s.log, Index: s.idx, Catalog: s.catalog, Cluster: s.node, Repair: s.repair,
		Rotten: s.shards.ForgetRotten, Logger: o.Logger, Now: o.Now, Tick: o.Tick, Bytes: o.ScrubBytes, Every: o.ScrubEvery, Grace: o.OrphanGrace})
	s.views = view.New(s.ctx, view.Options{Shards: s.shards, Index: s.idx, Catalog: s.catalog, Logger: o.Logger, CacheBytes: o.CacheBytes, Go: s.runIfOpen})
	s.garbage = gc.New(s.ctx, gc.Options{Self: o.ID, Log: s.log, Catalog: s.catalog, Cluster: s.node, Logger: o.Logger, Tick: o.Tick, Pace: s.repair.Pace()})
	s.history = history.New(history.Options{Catalog: s.catalog, Cluster: s.node, Shards: s.shards, Index: s.idx, Now: o.Now, Uptime: o.Uptime})
	s.thin = thin.New(s.ctx, s.thinning())
	s.comparing = pace.New(s.o.CompareBytes)
	s.serve()
	s.node.GoBy(s.peers)
	s.run(s.commit)
	s.run(s.follow)
	s.repair.Start(s.run)
	s.run(s.scrub.Loop)
	s.run(s.exchangeContacts)
	if s.o.RetainEvery > 0 {
		s.run(s.thin.Loop)
	}
	s.run(s.garbage.Loop)
	s.run(s.peers.Probe)
	s.run(s.tryPoints)
	s.run(s.sweepDigests)
	s.run(s.finishUpgrade)
	return s, nil
}

// giveWay sets the pace of what can wait to a share of what it may take at most.
func (s *Store) giveWay(share float64, why string) {
	s.scrub.Pace().Set(int64(float64(s.o.ScrubBytes)*share), why)
	s.comparing.Set(int64(float64(s.o.CompareBytes)*share), why)
}

func (s *Store) run(fn func()) {
	s.wg.Add(1)
	go func() {
		defer s.wg.Done()
		fn()
	}()
}

// runIfOpen is run for callers that may come while the store closes.
func (s *Store) runIfOpen(fn func()) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	s.run(fn)
	return true
}

// Close ends all streams and closes the shard log and the index. Views fail
// with ErrClosed afterwards. Close once the shipping listener takes no more.
func (s *Store) Close() error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil
	}
	s.closed = true
	all := s.streams
	s.streams = map[redoubt.GroupID]*stream{}
	s.mu.Unlock()
	s.cancel()
	for _, st := range all {
		st.fail(&redoubt.Error{Op: "store delta", Object: string(st.group), Err: redoubt.ErrClosed})
	}
	s.wg.Wait()
	err := s.idx.Close()
	if lerr := s.log.Close(); err == nil {
		err = lerr
	}
	return err
}

// Sink takes the streams of the groups that this node owns.
func (s *Store) Sink() ship.Sink { return sink{s} }

// Scrub returns how far the scrub is.
func (s *Store) Scrub() scrub.Stats { return s.scrub.Stats() }

// ScrubNow has a pass begin at once, from the start also if one is under way.
func (s *Store) ScrubNow() error { return s.scrub.Now() }

// Failed says why the node takes no shards, and owns no groups while another may,
// until it is restarted, as far as this one knows: its shard log has failed. "":
// it does.
func (s *Store) Failed(n redoubt.NodeID) string { return s.peers.Failed(n) }

// Room says what the node's file system has left, as far as this one knows.
func (s *Store) Room(n redoubt.NodeID) (peers.Room, bool) { return s.peers.Room(n) }

// Peers knows what the other nodes say of themselves.
func (s *Store) Peers() *peers.Peers { return s.peers }

// History says what there is of the groups' pasts.
func (s *Store) History() *history.History { return s.history }

// Retention thins the history, and tells what policies hold and drop.
func (s *Store) Retention() *thin.Thinner { return s.thin }

func (s *Store) group(id redoubt.GroupID) (catalog.Group, error) { return s.history.Group(id) }

// thinning is what retention works with.
func (s *Store) thinning() thin.Options {
	return thin.Options{Self: s.o.ID, Catalog: s.catalog, Cluster: s.node, History: s.history, Shards: s.shards, Index: s.idx, Peers: s.peers, Leases: s.leases,
		Logger: s.o.Logger, Delta: s.repair.Delta, Put: s.storeThinned, Policy: s.o.Policy, Tick: s.o.Tick, Every: s.o.RetainEvery, Answer: 10 * s.o.PutTimeout,
		Pace: s.repair.Pace(), Free: func() (uint64, error) { return s.o.Free(s.o.Dir) }, Allotted: s.o.Allotted}
}

// serve registers what other nodes may call.
func (s *Store) serve() {
	s.shards.Serve()
	s.thin.Serve()
	s.peers.Handle(methodContact, s.serveContact)
	s.peers.Answer()
}

// follow takes over what the catalog says: new segments into the index, and
// new epochs and owners to the streams.
func (s *Store) follow() {
	for {
		changed := s.catalog.Changed()
		for _, g := range s.catalog.Groups() {
			s.checkStream(&g)
			if below := s.catalog.Standing(g.ID).Erased; below != 0 {
				s.idx.Forget(func(sr index.Series) bool { return sr.Group == g.ID && sr.UUID == g.UUID && sr.Epoch < below })
			}
			for _, f := range g.Lineage {
				s.idx.Add(shards.SeriesOf(&g, f.Epoch), s.catalog.SegmentCount(g.ID, f.Epoch))
			}
		}
		select {
		case <-s.ctx.Done():
			return
		case <-changed:
		}
	}
}

// firstLeft tells the index of which segments nothing is left.
func (s *Store) firstLeft(sr index.Series, from, to uint64) uint64 {
	return s.catalog.FirstLeft(sr.Group, sr.UUID, sr.Epoch, from, to)
}

// checkStream ends the group's stream if it is no longer allowed.
func (s *Store) checkStream(g *catalog.Group) {
	s.mu.Lock()
	st := s.streams[g.ID]
	s.mu.Unlock()
	if st == nil {
		return
	}
	switch {
	case g.Epoch != st.series.Epoch || g.Writer != st.writer || g.UUID != st.series.UUID:
		st.fail(&redoubt.Error{Op: "store delta", Object: string(g.ID), Err: fmt.Errorf("epoch %d of %s: %w", g.Epoch, g.Writer, redoubt.ErrFenced)})
	case g.Held():
		st.fail(&redoubt.Error{Op: "store delta", Object: string(g.ID), Err: fmt.Errorf("the group is %s: %w", g.State, redoubt.ErrState), Hint: "the source keeps its writes to itself until it is resumed"})
	case g.Owner != s.o.ID || g.OwnerTerm != st.term:
		st.fail(&redoubt.Error{Op: "store delta", Object: string(g.ID), Err: fmt.Errorf("node %s owns the group now: %w", g.Owner, redoubt.ErrUnavailable)})
	default:
		st.tellCommitted(g.Committed) // of a stream before it, too
		st.noteJob(g)
		st.noteSecond(g)
		st.noteLink(g)
		st.noteLater(g)
	}
}

// Entries gives the index the entries of a segment: from the node's own copy of
// its head, or a peer's.
func (s *Store) Entries(ctx context.Context, sr index.Series, ordinal uint64) ([]index.Entry, error) {
	return s.shards.Entries(ctx, sr, ordinal)
}
