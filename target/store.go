package target

import (
	"cmp"
	"context"
	"path/filepath"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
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
// concurrently. Most of them belong to the parts that it embeds.
type Store struct {
	*localNode
	*hostGuard
	*contactTable
	*spaceGuard
	*operator
	*resyncer
	*seeder
	*pointOpener
	*comparer

	o       Options
	tasks   tasks
	streams streamTable
	ingest  *ingest
	log     *segment.Log
	idx     *index.Index
	peers   *peers.Peers
	shards  *shards.Site
	repair  *repair.Repairer
	scrub   *scrub.Scrubber
	garbage *gc.Collector
	views   *view.Reader
	thin    *thin.Thinner
	leases  *thin.Leases
	locks   *lockGuard
	sweeper *sumSweeper

	lateKeeper atomic.Pointer[LateKeeper]
}

// Open opens the node's store and starts to follow the catalog. The caller
// closes it before the cluster node.
func Open(o Options) (*Store, error) {
	if err := o.defaults(); err != nil {
		return nil, err
	}
	s := &Store{o: o, leases: thin.NewLeases(), streams: streamTable{byGroup: map[redoubt.GroupID]*stream{}},
		localNode: &localNode{self: o.ID, node: o.Node, catalog: o.Node.Catalog(), now: o.Now, logger: o.Logger}}
	s.tasks.ctx, s.tasks.cancel = context.WithCancel(context.Background())
	if err := s.openStorage(s.tasks.ctx, &o); err != nil {
		return nil, err
	}
	s.connectParts(&o)
	s.thin = thin.New(s.tasks.ctx, s.thinning())
	s.guardLocks()
	s.start()
	return s, nil
}

// openStorage opens the shard log and the index, and sets up the subpackages that use them. The
// closures refer to values that are set later; nothing calls them before start.
func (s *Store) openStorage(ctx context.Context, o *Options) (err error) {
	if s.log, err = segment.Open(filepath.Join(o.Dir, "shards"), segment.Options{FS: o.FS, Logger: o.Logger, FileSize: o.LogFileSize, CacheBytes: o.ListBytes, Keys: o.Keys}); err != nil {
		return err
	}
	s.idx, err = index.Open(filepath.Join(o.Dir, "index"), index.Options{FS: o.FS, Logger: o.Logger, Keys: o.Keys, Heads: s, Recall: s.recall, Gone: s.firstLeft, Tag: shards.Tags(s.catalog),
		Compacted: shards.Compacted(s.catalog), Applied: s.catalog.Index, LogEnd: s.node.LogEndAtStart(), Reclaim: o.IndexReclaim, CacheBytes: o.IndexBytes})
	if err != nil {
		s.log.Close()
		return err
	}
	s.peers = peers.New(ctx, peers.Options{Self: o.ID, Catalog: s.catalog, Pool: o.Pool, RPC: o.RPC, Logger: o.Logger, Now: o.Now, Tick: o.Tick,
		Back: func() { s.repair.SweepSoon() }, Failed: s.cannotStore, Room: func() *peers.Room { return s.freeSpace() }, Belongs: o.Node.Belongs, Hung: o.Node.Hung})
	s.shards = shards.New(shards.Options{Self: o.ID, Log: s.log, Peers: s.peers, Catalog: s.catalog, Cluster: s.node, Logger: o.Logger, HeadBytes: o.HeadBytes,
		Rotten: func(id segment.ID, forget func() error) error { return s.repair.Rotten(id, forget) },
		Help:   func(ctx context.Context, n int64) (func(), error) { return s.repair.Help(ctx, n) }})
	keep := guardFunc(func(ctx context.Context, id segment.ID) bool { return s.locks.keeps(ctx, id) })
	s.repair = repair.New(ctx, repair.Options{Self: o.ID, Log: s.log, Shards: s.shards, Catalog: s.catalog, Cluster: s.node, Logger: o.Logger, Tick: o.Tick,
		Most: o.RepairBytes, Spare: o.spareBytes, Bound: o.RepairLag, Lag: func() time.Duration { return s.ingestLag() }, Give: s.throttle, Keep: keep})
	s.scrub = scrub.New(ctx, scrub.Options{Self: o.ID, Dir: o.Dir, FS: o.FS, Log: s.log, Index: s.idx, Catalog: s.catalog, Cluster: s.node, Repair: s.repair,
		Rotten: s.shards.ForgetRotten, Logger: o.Logger, Now: o.Now, Tick: o.Tick, Bytes: o.ScrubBytes, Every: o.ScrubEvery, Grace: o.OrphanGrace, Keep: keep,
		CorrectLeftover: s.shards.CorrectLeftover})
	s.views = view.New(ctx, view.Options{Shards: s.shards, Index: s.idx, Catalog: s.catalog, Logger: o.Logger, CacheBytes: o.CacheBytes, Go: s.tasks.goIfOpen})
	s.garbage = gc.New(ctx, gc.Options{Self: o.ID, Log: s.log, Catalog: s.catalog, Cluster: s.node, Logger: o.Logger, Tick: o.Tick, Pace: s.repair.Pace(), Guard: keep, Space: logSpace{o}})
	s.history = history.New(history.Options{Catalog: s.catalog, Cluster: s.node, Shards: s.shards, Index: s.idx, Now: o.Now, Uptime: o.Uptime})
	return nil
}

// connectParts creates the parts of the store, each after those that it depends on.
func (s *Store) connectParts(o *Options) {
	n := s.localNode
	s.contactTable = &contactTable{localNode: n, streams: &s.streams, peers: s.peers, callTimeout: o.PutTimeout, contacts: map[redoubt.GroupID]Contact{}}
	s.hostGuard = &hostGuard{localNode: n, streams: &s.streams, contacts: s.contactTable, grace: o.LifeGrace,
		claims: map[redoubt.GroupID]*claim{}, successors: map[redoubt.GroupID]claim{}}
	s.spaceGuard = &spaceGuard{localNode: n, log: s.log, peers: s.peers, dir: o.Dir, free: o.Free,
		quota: uint64(max(o.Quota, 0)), reserve: reservedFiles * uint64(o.LogFileSize)}
	s.ingest = &ingest{localNode: n, tasks: &s.tasks, streams: &s.streams, contacts: s.contactTable, hosts: s.hostGuard, space: s.spaceGuard,
		writer:     &shardWriter{shards: s.shards, peers: s.peers, logger: o.Logger, putTimeout: o.PutTimeout},
		sharesLink: o.SharesLink, maxPending: o.PendingBytes, pending: semaphore.NewWeighted(o.PendingBytes), wake: bell.New()}
	s.operator = &operator{n}
	s.resyncer = &resyncer{localNode: n, hosts: s.hostGuard}
	s.seeder = &seeder{localNode: n, ingest: s.ingest, resyncer: s.resyncer}
	s.pointOpener = &pointOpener{localNode: n, views: s.views, leases: s.leases, peers: s.peers, tick: o.Tick, readCheck: s.ReadCheck}
	s.comparer = &comparer{localNode: n, points: s.pointOpener, pace: pace.New(o.CompareBytes), keys: o.Keys, digestDir: filepath.Join(o.Dir, "digests")}
	s.sweeper = newSumSweeper(s.comparer)
	s.ingest.written = s.sweeper.outdate
}

// guardLocks sets up the checks that this node makes before it frees data of locked groups.
func (s *Store) guardLocks() {
	memory := &lockMemory{localNode: s.localNode, fs: s.o.FS, path: filepath.Join(s.o.Dir, "locks")}
	if err := memory.load(); err != nil {
		s.logger.Error("cannot read this node's record of retention locks", "err", err, "hint", redoubt.Hint(err))
		s.o.OnLockViolation("", err)
	}
	s.locks = &lockGuard{localNode: s.localNode, memory: memory, log: s.log, shards: s.shards, repair: s.repair, thin: s.thin, views: s.views,
		report: s.o.OnLockViolation, reported: map[redoubt.GroupID]time.Time{}, damaged: map[redoubt.GroupID]droppedWrite{}, read: map[segment.ID]bool{}}
}

// checkFilesEvery is how often the node makes sure that the files of its shard log still exist.
const checkFilesEvery = 20 * time.Second

// start registers the methods that other nodes call, and starts the background tasks.
func (s *Store) start() {
	s.shards.Serve()
	s.thin.Serve()
	s.peers.Handle(methodRecall, s.serveRecall)
	s.peers.Handle(methodContact, s.receiveContacts)
	s.peers.Answer()
	s.node.GoBy(s.peers)
	t := &s.tasks
	t.Go(s.ingest.commitLoop)
	t.Go(s.followCatalog)
	s.repair.Start(t.Go)
	t.Go(s.scrub.Loop)
	t.every(s.o.Tick, s.sendContacts)
	if s.o.RetainEvery > 0 {
		t.Go(s.thin.Loop)
	}
	t.every(s.o.Tick, s.locks.memory.observe)
	t.Go(s.garbage.Loop)
	t.Go(s.peers.Probe)
	t.Go(func() { s.trialLoop(t.ctx) })
	t.every(checkFilesEvery, func(context.Context) { s.log.CheckFiles() })
	t.every(digestCleanup, s.removeUnusedDigests)
	if s.o.sweepCheck > 0 {
		t.Go(func() { s.sweeper.loop(t.ctx, s.o.sweepCheck) })
	}
	t.every(s.o.Tick, s.finishUpgrade)
	t.every(time.Hour, s.thin.RefreshSpaceLeft)
}

// throttle limits the scrub and comparisons to a share of their highest rates.
func (s *Store) throttle(share float64, why string) {
	s.scrub.Pace().Set(int64(float64(s.scrub.Rate())*share), why)
	s.comparer.pace.Set(int64(float64(s.o.CompareBytes)*share), why)
}

// Close ends all streams and closes the shard log and the index. Views fail
// with ErrClosed afterwards. Close the replication listener first.
func (s *Store) Close() error {
	if !s.tasks.beginClose() {
		return nil
	}
	open := s.streams.close()
	s.tasks.cancel()
	for _, st := range open {
		st.fail(st.storeError(redoubt.ErrClosed, ""))
	}
	s.tasks.Wait()
	return cmp.Or(s.idx.Close(), s.log.Close())
}

// Sink accepts the streams of the groups that this node owns.
func (s *Store) Sink() ship.Sink {
	return &sink{localNode: s.localNode, streams: &s.streams, ingest: s.ingest, hosts: s.hostGuard, operator: s.operator, k: s.o.K, m: s.o.M, maxGroups: s.o.GroupsEach,
		firstEpoch: s.o.FirstEpoch, lateKeeper: &s.lateKeeper}
}

// Scrub returns the progress of the scrub.
func (s *Store) Scrub() scrub.Stats { return s.scrub.Stats() }

// ScrubLate returns the age of a scrub that should have finished, or 0.
func (s *Store) ScrubLate() time.Duration { return s.scrub.Late() }

// ScrubNow starts a scrub pass at once, from the beginning even if one is running.
func (s *Store) ScrubNow() error { return s.scrub.Now() }

// Failed returns why the shard log of a node has failed, or "" if no failure is known. Until it is
// restarted, such a node accepts no shards, and owns groups only if no other node can.
func (s *Store) Failed(n redoubt.NodeID) string { return s.peers.Failed(n) }

// LacksKey reports whether the cause of Failed is that the node lacks the site's keys.
func (s *Store) LacksKey(n redoubt.NodeID) bool { return s.peers.LacksKey(n) }

// Room returns the free space that a node last reported.
func (s *Store) Room(n redoubt.NodeID) (peers.Room, bool) { return s.peers.Room(n) }

// Peers holds the status that the other nodes report.
func (s *Store) Peers() *peers.Peers { return s.peers }

// History lists and resolves the recovery points of all groups.
func (s *Store) History() *history.History { return s.history }

// Retention prunes the history, and reports what policies keep and delete.
func (s *Store) Retention() *thin.Thinner { return s.thin }

// thinning returns the options for pruning.
func (s *Store) thinning() thin.Options {
	var packs thin.PackStore
	if s.o.RegionBytes >= 0 {
		packs = packWriter{s.localNode, s.ingest.writer}
	}
	return thin.Options{Packs: packs, Views: s.views, RegionBytes: uint64(max(s.o.RegionBytes, 0)), Now: s.o.Now,
		Self: s.o.ID, Catalog: s.catalog, Cluster: s.node, History: s.history, Shards: s.shards, Index: s.idx, Peers: s.peers, Leases: s.leases,
		Logger: s.o.Logger, Delta: s.repair.Delta, Put: s.ingest.writer.storePruned, Policy: s.o.Policy, Tick: s.o.Tick, Every: s.o.RetainEvery, Answer: 10 * s.o.PutTimeout, Uptime: s.o.Uptime,
		Pace: s.repair.Pace(), Free: s.forHistory, Collect: s.garbage.Collect,
		MoveLoss: s.moveAcceptedLoss, Packed: s.sweeper.outdate, Allotted: s.o.Allotted,
		Leader: func() redoubt.NodeID { leader, _ := s.node.Leader(); return leader.ID }}
}

// followCatalog passes each change of the catalog on: new segments to the index, and new epochs,
// owners and jobs to the streams.
func (s *Store) followCatalog() {
	for {
		changed := s.catalog.Changed()
		for _, g := range s.catalog.Groups() {
			if st := s.streams.get(g.ID); st != nil {
				st.groupChanged(&g)
			}
			if below := s.catalog.Standing(g.ID).Erased; below != 0 {
				s.idx.Forget(func(sr index.Series) bool { return sr.Group == g.ID && sr.UUID == g.UUID && sr.Epoch < below })
			}
			for _, f := range g.Lineage {
				s.idx.Add(shards.SeriesOf(&g, f.Epoch), s.catalog.SegmentCount(g.ID, f.Epoch))
			}
		}
		select {
		case <-s.tasks.ctx.Done():
			return
		case <-changed:
		}
	}
}

// firstLeft lets the index skip segments that were pruned completely.
func (s *Store) firstLeft(sr index.Series, from, to uint64) uint64 {
	return s.catalog.FirstLeft(sr.Group, sr.UUID, sr.Epoch, from, to)
}

// Entries gives the index the entries of a segment: from the node's own copy of
// its head, or a peer's.
func (s *Store) Entries(ctx context.Context, sr index.Series, ordinal uint64) ([]index.Entry, error) {
	return s.shards.Entries(ctx, sr, ordinal)
}
