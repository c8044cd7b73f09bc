package export

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/disk/digest"
	"github.com/redoubt-dr/redoubt/target/view"
)

const (
	// leastRelease is the fewest bytes that are worth a release.
	leastRelease = 8 << 20
	// On Btrfs a few blocks can keep large extents allocated, so fewer are released too, but only so often.
	smallReleaseEvery = time.Minute
	// A release rewrites the allocation log, so it tries to free this many times the log's size.
	releasePerLogByte = 16
	// A release compares for at most so long, so that it frees something in time.
	compareTime       = 30 * time.Second
	urgentCompareTime = 2 * time.Second
	// roomCheck is how many bytes are written to the overlays between two looks at the free space.
	roomCheck = 8 << 20
	// leastRoom is what writes to the overlays leave free beside a full journal, while blocks can be released.
	leastRoom = 64 << 20
	// releaseWait is how long a write waits for a release, how long that waits for a history that
	// stands still, and how long it then rests.
	releaseWait = 10 * time.Second
	// oldBaseTime is how long reads of a former base may go on. Slower ones begin again.
	oldBaseTime = 5 * time.Second
)

// releaser keeps a production's overlays within the node's free space; release.go has the protocol.
// It releases blocks while space is short, and makes writes wait for that when it is about to run out.
// It also changes the base for skips (skip.go).
type releaser struct {
	p        *production
	requests chan chan<- bool // for a release; the answer is whether it has freed anything
	written  atomic.Uint64    // bytes since the last look
	waiting  atomic.Bool      // a write waits for a release

	baseWanted bell.Bell
	progress   skipProgress // belongs to the applier

	// These belong to run.
	next     []uint64  // by overlay: the block at which the next release begins
	old      []oldBase // oldest first
	failedAt time.Time
	freedAt  time.Time

	cannotPunch bool // the file system has no holes
}

// oldBase is a former base that may still be read.
type oldBase struct {
	*view.View
	replaced time.Time
}

func (p *production) startReleasing() {
	r := &releaser{p: p, requests: make(chan chan<- bool), baseWanted: bell.New(), next: make([]uint64, len(p.overlays))}
	wait, ask := r.awaitRoom, r.askForBase
	for _, o := range p.overlays {
		o.beforeWrite.Store(&wait)
		o.askForBase.Store(&ask)
	}
	p.wg.Go(r.run)
}

// shortage reports whether space is short, and whether it is about to run out. Neither counts if a
// copy of the disks was asked for.
func (r *releaser) shortage() (short, urgent bool) {
	if r.p.Hydrate {
		return false, false
	}
	free, size, err := r.p.node.o.space(r.p.dir)
	journal := uint64(r.p.journalMax)
	urgent = err == nil && free < journal+leastRoom
	return urgent || err == nil && free < spaceReserve(size, journal)/8*3, urgent
}

// awaitRoom is called before each write to an overlay. If nothing can be released, the write goes ahead.
func (r *releaser) awaitRoom(bytes uint64) {
	if r.written.Add(bytes) < roomCheck {
		return
	}
	r.written.Store(0)
	if _, urgent := r.shortage(); !urgent {
		return
	}
	ctx, cancel := context.WithTimeout(r.p.ctx, releaseWait)
	defer cancel()
	r.waiting.Store(true)
	defer r.waiting.Store(false)
	for urgent, freed := true, make(chan bool, 1); urgent; {
		select {
		case r.requests <- freed:
		case <-ctx.Done():
			return
		}
		select {
		case some := <-freed:
			_, urgent = r.shortage()
			urgent = urgent && some
		case <-ctx.Done():
			return
		}
	}
}

func (r *releaser) run() {
	defer r.closeOld(0)
	for _, o := range r.p.overlays {
		if o.log.number > 0 {
			r.report(o.freeLeftovers(r.p.ctx))
		}
	}
	for more := false; ; {
		pause := hydrateRest
		if more {
			pause = 0
		}
		select {
		case answer := <-r.requests:
			more = r.turn()
			answer <- more
		case <-r.baseWanted:
			if err := r.advanceBase(); err != nil && r.p.ctx.Err() == nil {
				r.p.node.complaints.Warn(r.p.log, r.p.node.o.Now(), "skip "+string(r.p.Group), "cannot open the newest recovery point, so sequential writes are also stored on this node", "err", err)
			}
			if more = r.turn(); !more {
				_ = uptime.Sleep(r.p.ctx, skipEvery) // The next select sees the end.
			}
		case <-time.After(pause):
			more = r.turn()
		case <-r.p.ctx.Done():
			return
		}
	}
}

// turn releases some blocks if that is due, and reports whether it has freed any.
func (r *releaser) turn() (freed bool) {
	if r.p.baseChecks.Load() == 0 {
		r.closeOld(oldBaseTime)
	}
	r.leavePrunedBase()
	if time.Since(r.failedAt) < releaseWait {
		return false
	}
	for _, o := range r.p.overlays {
		r.report(o.shortenLog())
	}
	digest.Shrink(digestsPath(r.p.dir))
	short, urgent := r.shortage()
	if !short || r.cannotPunch || !urgent && !r.p.node.historyReadable(r.p.Group) {
		return false
	}
	n, err := r.release(urgent)
	if n > 0 {
		r.freedAt, err = time.Now(), errors.Join(err, vfs.SettleSpace(r.p.dir))
	}
	r.report(err)
	return n > 0
}

// leavePrunedBase changes to the newest point if pruning has not kept the base, as happens while a node is cut off.
func (r *releaser) leavePrunedBase() {
	p, c := r.p, r.p.node.o.Node.Catalog()
	at, kept := p.view.Load().Position(), c.Retention(p.Group)
	if g, _ := c.Group(p.Group); at != p.Point && g.Epoch == p.Epoch && !kept.Has(at) {
		_, _ = r.replaceBase(g.Committed) // After a failure, the next turn tries again.
	}
}

func (r *releaser) report(err error) {
	if err == nil || r.p.ctx.Err() != nil {
		return
	}
	r.failedAt, r.cannotPunch = time.Now(), r.cannotPunch || errors.Is(err, unix.EOPNOTSUPP)
	r.p.node.complaints.Warn(r.p.log, r.p.node.o.Now(), "release "+string(r.p.Group), "cannot free space of the production disks", "err", err, "hint", redoubt.Hint(err))
}

// replaceBase opens a point and makes it the base.
func (r *releaser) replaceBase(at redoubt.Position) (*view.View, error) {
	v, err := r.p.node.o.Store.View(r.p.ctx, r.p.Group, at)
	if err == nil {
		r.old = append(r.old, oldBase{r.p.setView(v), time.Now()})
	}
	return v, err
}

// closeOld closes the bases that were replaced at least that long ago.
func (r *releaser) closeOld(age time.Duration) {
	for len(r.old) > 0 && time.Since(r.old[0].replaced) >= age {
		_ = r.old[0].Close() // It cannot fail.
		r.old = slices.Delete(r.old, 0, 1)
	}
}

func (r *releaser) release(urgent bool) (freed uint64, err error) {
	p, chosen, least := r.p, uint64(0), uint64(leastRelease)
	if time.Since(r.freedAt) > smallReleaseEvery && vfs.FreesWholeExtents(p.dir) {
		least = overlayBlock
	}
	if p.writtenBytes() < least {
		return 0, nil
	}
	for i, o := range p.overlays {
		var n uint64
		r.next[i], n = o.chooseIdle(r.next[i], max(evictStep, releasePerLogByte*o.logSize()))
		defer o.endRelease()
		chosen += n
	}
	if chosen < least {
		return 0, nil
	}
	lsn, err := r.awaitStored(p.journal.Durable(), urgent) // Only durable writes reach an overlay.
	if err != nil {
		return 0, err
	}
	v, err := r.replaceBase(redoubt.Position{Epoch: p.Epoch, LSN: lsn})
	if err != nil {
		return 0, err
	}
	for i, o := range p.overlays {
		began := time.Now()
		read := diskOf(v, p.Disks[i].ID).readOnce
		if !p.node.hasSpareShards(p.Group) { // The cache may have blocks that the shards have lost.
			read = diskOf(v, p.Disks[i].ID).ReadThrough
		}
		n, err := o.release(read, lsn, func() bool {
			took := time.Since(began)
			return p.ctx.Err() != nil || took > compareTime || took > urgentCompareTime && r.waiting.Load()
		})
		if freed += n; err != nil {
			return freed, err
		}
	}
	return freed, nil
}

// awaitStored returns a point that has the writes up to lsn. It is safe, unless production would
// have to stop for that.
func (r *releaser) awaitStored(lsn redoubt.LSN, urgent bool) (redoubt.LSN, error) {
	p := r.p
	lsn = max(lsn, p.view.Load().Position().LSN)
	for before, since := redoubt.LSN(0), time.Now(); time.Since(since) < releaseWait; {
		stored := p.mirror.safe()
		if !urgent {
			_, urgent = r.shortage()
		}
		if urgent && stored < lsn {
			stored = p.store.Acked()
		}
		if stored >= lsn {
			return stored, nil
		}
		if stored > before {
			before, since = stored, time.Now()
		}
		if err := uptime.Sleep(p.ctx, poll); err != nil {
			return 0, err
		}
	}
	return 0, fmt.Errorf("the history does not have their latest writes: %w", p.notSafe())
}

// setView makes v the base of all overlays, and returns the view that it replaces.
func (in *Instance) setView(v *view.View) (old *view.View) {
	old = in.view.Swap(v)
	for i, o := range in.overlays {
		if disk := diskOf(v, in.Disks[i].ID); in.kept != nil {
			o.setBase(keptBase{disk, in.kept, &in.Spec})
		} else {
			o.setBase(disk)
		}
	}
	return old
}

// openBase opens the recovery point that lies under the instance's overlays.
func (op *opener) openBase(ctx context.Context, in *Instance) error {
	at := in.Point
	for _, o := range in.overlays {
		if o.log.base > at.LSN {
			at = redoubt.Position{Epoch: in.Epoch, LSN: o.log.base}
		}
	}
	v, err := op.o.Store.View(ctx, in.Group, at)
	if g, _ := op.o.Node.Catalog().Group(in.Group); errors.Is(err, redoubt.ErrNotFound) && at != in.Point && g.Epoch == at.Epoch && g.Committed.LSN > at.LSN {
		v, err = op.o.Store.View(ctx, in.Group, g.Committed) // It was pruned while the node was down.
	}
	if err == nil {
		in.setView(v)
	}
	return err
}
