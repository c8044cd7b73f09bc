package source

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/disk/clientcache"
	"github.com/redoubt-dr/redoubt/journal"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/source/freeze"
)

// servedKind is the kind of a group whose disks are images that the daemon serves over NBD.
type servedKind struct {
	group    *Group
	overflow *overflow
	outlook  *outlook
}

func newServedKind(g *Group) (kind, traits) {
	k := &servedKind{g, &overflow{core: g.core, authority: g.authority, contact: g.contact, copy: g.copy, growth: g.growth}, &outlook{core: g.core}}
	return k, traits{
		journalsEveryWrite: true, servesDisks: true, watchesDisks: true,
		addDiskHint:   "add disk %s to the configuration, with an image of %d bytes",
		afterAddHints: []string{"then restart redoubtd. If the group was created by a command and not in the configuration file, use redoubt disk add instead"},
	}
}

// All disks are images, which stay open with the group, and the journal has each write at once.

func (*servedKind) backing(redoubt.Disk) blockdev.Backing                { return nil }
func (*servedKind) readable() bool                                       { return true }
func (*servedKind) take(context.Context) (func(), error)                 { return func() {}, nil }
func (*servedKind) openReplica(*opening) error                           { return nil }
func (*servedKind) recheckStorage(context.Context) error                 { return nil }
func (*servedKind) endApplying() error                                   { return nil }
func (*servedKind) closeStorage() error                                  { return nil }
func (*servedKind) readLastWrites(context.Context, uint64) (bool, error) { return true, nil }
func (*servedKind) failBack(context.Context, ship.Welcome) error         { return nil }
func (*servedKind) readAhead(context.Context, uint64) (bool, error)      { return true, nil }
func (*servedKind) cancelLastRead()                                      {}
func (*servedKind) backlog() backlog                                     { return backlog{} }

func (*servedKind) estimateLastRead(context.Context, bool) (Estimate, error) { return Estimate{}, nil }

func (k *servedKind) openReverse(disks []redoubt.Disk) error {
	return k.group.growth.catchUpSizes(disks)
}

func (k *servedKind) watch(ctx context.Context) { k.outlook.watch(ctx) }

func (k *servedKind) keepRoom(ctx context.Context, wg *sync.WaitGroup) {
	wg.Go(func() { k.overflow.keepRoom(ctx) })
}

func (k *servedKind) replicate(ctx context.Context, wg *sync.WaitGroup) {
	wg.Go(func() { k.overflow.run(ctx) })
	k.overflow.coalesce(ctx, wg)
	k.overflow.entrust(ctx, wg)
}

func (k *servedKind) firstCopy(ctx context.Context, cursor *journal.Cursor) error {
	return k.group.copy.copyAll(ctx, cursor)
}

// join copies a disk that is being added, says that it has joined, and sees
// that the secondary knows it. It waits until the group itself is copied.
func (k *servedKind) join(ctx context.Context, id redoubt.DiskID) error {
	ro := k.group.roster
	if _, _, whole := ro.copy.Progress(); !whole {
		return nil
	}
	c := ro.adds
	st := c.snapshot()
	if st.Disk != id || st.Epoch != ro.journal.Epoch() {
		// A tail of an epoch before may hold its end: then it has joined.
		if err := ro.confirm(ctx, ro.journal.Head().LSN); err != nil || !ro.authority.identity().joins(id) {
			return err
		}
		if err := c.begin(id, ro.journal.Epoch() > 1); err != nil {
			return err
		}
		crashpoint.Here("source.join.begun")
	}
	return ro.copyJoining(ctx)
}

func (k *servedKind) mark(ctx context.Context, b redoubt.Bookmark) (out Bookmarked, err error) {
	bm := k.group.bookmarks
	if !b.App {
		return bm.place(ctx, b, nil)
	}
	z, hooks, err := bm.freezer.Freeze(ctx, b.Name)
	if err != nil {
		return Bookmarked{Hooks: hooks}, err
	}
	defer z.Thaw() // also if what follows panics
	b.App = bm.siteIgnoresConfirmations()
	out, err = bm.place(ctx, b, z.Check)
	out.Hooks = z.Thaw()
	if err != nil {
		return out, err
	}
	return bm.recordThaw(ctx, b.Name, out)
}

func (k *servedKind) compare(a *attempt) (time.Duration, error) {
	return k.group.verify.compareOnce(a, nil)
}

// stop freezes the applications, stops the clients, and returns what the
// secondary is told. On an error everything is as it was. Applications stay
// frozen until it is known how the failover ends (for hooks.hold at most): if it
// is called off they have seen no error.
func (k *servedKind) stop(ctx context.Context, o *ship.JobOrder) (*ship.JobReport, error) {
	sp := k.group.stopper
	k.syncAhead(ctx, time.Duration(o.Limit)/2)
	if check := sp.host.CheckClients; o.CheckClients && check != nil {
		if err := check(ctx, sp.cfg.Name, o.Accepted); err != nil {
			return nil, err
		}
	}
	thawHooks, err := sp.bookmarks.freeze(ctx, "planned-failover-"+strconv.FormatUint(o.ID, 10))
	if err != nil {
		return nil, err
	}
	initiators, resumeShares := sp.withdrawShares()
	defer resumeShares() // Once the clients are stopped, that keeps the disks from being shared.
	thawMounts, unflushed := sp.bookmarks.flusher.Flush(ctx, k.users(), k.group.settings().Hooks.Mounts...)
	if k.group.settings().Hooks.Scripts == "" {
		unflushed = append(unflushed, initiators...)
	}
	sp.mu.Lock()
	sp.frozen = func() freeze.Report { thawMounts(); return thawHooks() }
	sp.mu.Unlock()
	crashpoint.Here("source.stop.frozen")
	if err := sp.stopClients(o, unflushed, func() error { return nil }, nil); err != nil {
		sp.thaw()
		return nil, err
	}
	return sp.report()
}

// users returns who uses each disk. A freeze script is trusted to flush the clients that Redoubt cannot.
func (k *servedKind) users() (users []blockdev.Users) {
	server := k.group.exports.server
	for _, e := range server.Exports() {
		u := server.Users(e.Name)
		if k.group.settings().Hooks.Scripts != "" {
			u.Unflushable = nil
		}
		users = append(users, u)
	}
	return users
}

// syncAhead writes the clients' caches out and replicates them while the applications still run,
// so that this does not count as downtime. It gives up after limit.
func (k *servedKind) syncAhead(ctx context.Context, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	users := k.users()
	if !slices.ContainsFunc(users, func(u blockdev.Users) bool { return len(u.BlockDevices) > 0 }) {
		return
	}
	_ = clientcache.Sync(ctx, users) // The flush that follows reports a failure.
	for head := k.group.journal.Head().LSN; k.group.shipped() < head; {
		if uptime.Sleep(ctx, lookAgain) != nil {
			return
		}
	}
}

func (k *servedKind) describe(s *Status) {
	s.Track = k.group.settings().Track
	s.Lasts, _ = k.outlook.lasts(s.Journal.MaxBytes - s.Journal.UsedBytes)
	if stuck := k.overflow.failure.Load(); s.Err == nil && stuck != nil {
		s.Err = stuck
	}
}
