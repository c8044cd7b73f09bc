package export

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/base/slab"
	"github.com/redoubt-dr/redoubt/internal/base/throttle"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

const (
	hydrateStep = 4 << 20   // bytes that are read at a time
	hydrateSync = 128 << 20 // bytes after which progress is made durable
	// hydrateSyncEvery is the time after which less progress is made durable too.
	hydrateSyncEvery = 5 * time.Second
	// hydrateRest is the pause after an error, and between looks at the free space when nothing is copied.
	hydrateRest = 2 * time.Second
	// hydrateDelay lets the failover finish before an automatic copy begins.
	hydrateDelay = 200 * time.Millisecond
	// hydrateSlots is how many automatic copies of a node may read at once.
	hydrateSlots = 2

	// readsAroundLoss is the most reads of a step that meets lost data.
	readsAroundLoss = 64

	// The region around a client's read is copied before the rest of the disks.
	regionBlocks = 256
	maxRegions   = 16 << 10 // that wait for that

	// While clients are active, an automatic copy pauses after each step for a multiple of the time
	// that the step took. So it slows down with the node, but never stops.
	regionPause  = 1
	sweepPause   = 4
	exposedPause = 1 // replaces sweepPause while the history lacks redundancy
	maxPause     = time.Second

	// Fetching skipped blocks at once would slow down the burst that skipping is to keep fast. So the pass
	// over the disks waits until no write has been skipped for burstGap, but at most for longestBurst.
	burstGap     = 20 * time.Second
	longestBurst = 10 * time.Minute
)

// HydratePolicy says which instances are hydrated without being asked.
type HydratePolicy string

// The policies.
const (
	HydrateNone     HydratePolicy = ""
	HydrateAuto     HydratePolicy = "auto"     // what becomes production, as far as the node has space to spare
	HydrateFailover HydratePolicy = "failover" // what becomes production
	HydrateAll      HydratePolicy = "all"      // test failovers, too
)

// hydrationBase is one disk of a View, read from end to end.
type hydrationBase interface {
	NextData(from uint64) (e redoubt.Extent, ok bool, err error)
	ReadThrough(p []byte, off uint64) error
}

// Hydration says how much of an instance's disks lies at this node.
type Hydration struct {
	Done, Total uint64 // bytes of the disks, zeros and what was written here included
	Complete    bool   // reads need no other node
	Err         error  // why it does not go on at present; it is tried again
	Paused      string // why HydrateAuto copies nothing now, such as for lack of space; that is not an error
}

// hydrateOptions say how one instance is hydrated.
type hydrateOptions struct {
	rate int64 // bytes a second
	// automatic: nobody has asked for the copy, so it gives way to clients and to other uses of the space.
	automatic bool
	// keepReads: what is read from the base is stored too, whatever the rate.
	keepReads  bool
	journalMax uint64        // bytes
	slots      chan struct{} // an automatic copy has an element in it while it reads and pauses

	space    func() (free, size uint64, err error) // of the file system
	requests func() uint64                         // counts the requests of clients
	readable func() bool                           // reports whether the base could replace the copy
	spare    func() bool                           // reports whether it could even with a corrupt shard
	exposed  func() bool                           // reports whether the history has less redundancy than it should
}

// hydrateOptions returns nil if the instance in dir is not to be hydrated.
func (op *opener) hydrateOptions(s Spec, dir string) *hydrateOptions {
	if !s.Hydrate && (s.Kind != KindFailover || op.o.Hydrate != HydrateAuto) {
		return nil
	}
	return &hydrateOptions{
		rate: op.o.HydrateRate, automatic: !s.Hydrate, keepReads: s.Kind == KindFailover, slots: op.hydrating,
		space:    func() (free, size uint64, err error) { return op.o.space(dir) },
		readable: func() bool { return op.historyReadable(s.Group) }, spare: func() bool { return op.hasSpareShards(s.Group) },
		exposed: func() bool { return op.protection(s.Group).reduced() },
	}
}

// region is some blocks of one of a hydrator's disks.
type region struct {
	disk int
	blockRun
}

// hydrator copies what lies under an instance's overlays into them, until reads need the base no
// more: first the regions that clients have read, then the rest in order. A crash costs what was
// copied since the last sync.
type hydrator struct {
	hydrateOptions
	overlays []*Overlay
	log      *slog.Logger

	ctx context.Context
	end context.CancelFunc
	wg  sync.WaitGroup

	syncFailed atomic.Bool // no more blocks can be recorded, so reads are not kept
	pending    pendingReads

	// These belong to run.
	limit    throttle.Limiter
	sweep    region // where the pass over the disks continues
	seen     uint64 // the last result of requests
	evicting bool
	synced   time.Time // when all progress was last made durable

	mu     sync.Mutex
	queue  []region // that clients have read, oldest first
	queued map[region]bool
	err    error
	paused string
	full   bool

	firstSkip, lastSkip time.Time // since the copy was last complete
}

// newHydrator must be called before the overlays are read. It makes earlier copies usable at once,
// because the base may be unreadable.
func newHydrator(overlays []*Overlay, o hydrateOptions, log *slog.Logger) *hydrator {
	h := &hydrator{hydrateOptions: o, overlays: overlays, log: log, queued: map[region]bool{}, synced: time.Now()}
	h.pending.first = bell.New()
	h.ctx, h.end = context.WithCancel(context.Background())
	for i, overlay := range overlays {
		overlay.hydrator, overlay.number = h, i
		_ = overlay.openCopy(false) // turn tries again, and reports the error
	}
	return h
}

func (h *hydrator) start() {
	h.wg.Go(h.run)
	h.wg.Go(h.keepPending)
}

func (h *hydrator) stop() {
	h.end()
	h.wg.Wait()
}

func (h *hydrator) status() Hydration {
	h.mu.Lock()
	s := Hydration{Err: h.err, Complete: h.full, Paused: h.paused}
	h.mu.Unlock()
	for _, o := range h.overlays {
		s.Done, s.Total = s.Done+min(o.Bytes(), o.Size()), s.Total+o.Size()
	}
	s.Complete = s.Complete && s.Done == s.Total
	return s
}

// noteRead is called with what was read from the base of a disk.
func (h *hydrator) noteRead(disk int, p []byte, off, version uint64) {
	if r := (clientRead{disk, p, off, version}); h.keepReads && !h.pending.add(r) {
		h.keep(r)
	}
	read := blocksOf(off, uint64(len(p)))
	h.mu.Lock()
	defer h.mu.Unlock()
	for b := read.first - read.first%regionBlocks; b < read.end && len(h.queue) < maxRegions; b += regionBlocks {
		if r := (region{disk, blockRun{b, b + regionBlocks}}); !h.queued[r] {
			h.queue, h.queued[r] = append(h.queue, r), true
		}
	}
}

// firstWanted returns the region that has waited longest.
func (h *hydrator) firstWanted() (_ region, ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.queue) == 0 {
		return region{}, false
	}
	return h.queue[0], true
}

func (h *hydrator) dropFirstWanted() {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.queued, h.queue[0])
	if h.queue = h.queue[1:]; len(h.queue) == 0 {
		h.queue = nil
	}
}

// run continues after the copy is complete, because blocks may have to be evicted or copied again.
func (h *hydrator) run() {
	var pause time.Duration
	if h.automatic {
		pause = hydrateDelay
	}
	for h.ctx.Err() == nil && (pause == 0 || uptime.Sleep(h.ctx, pause) == nil) {
		more, err := h.turn()
		if h.ctx.Err() == nil {
			h.note(err)
		}
		if pause = 0; err != nil || !more {
			pause = hydrateRest
		}
	}
}

// note remembers why the copy does not go on, and says so once.
func (h *hydrator) note(err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if err != nil && h.err == nil {
		h.log.Warn("copying the export's disks to this node is paused by an error; retrying", "err", err, "hint", redoubt.Hint(err))
	}
	h.err = err
}

// turn does one step of the work, and reports whether there is more to do at once.
func (h *hydrator) turn() (more bool, err error) {
	room, err := h.checkRoom()
	if err != nil {
		return false, err
	}
	for _, o := range h.overlays {
		if err := o.openCopy(room.enough); err != nil {
			return false, err
		}
		if n := o.takeDamage(); n > 0 {
			h.log.Warn("copied blocks did not match their checksums, and were read from the recovery point instead", "file", o.data.Name(), "blocks", n)
		}
	}
	if evicted, err := h.evict(room); evicted || err != nil {
		return evicted, err
	}
	complete := !h.missing()
	if complete {
		h.mu.Lock()
		h.firstSkip = time.Time{}
		h.mu.Unlock()
	}
	sweep := !complete && !h.waitsForBurst()
	if _, wanted := h.firstWanted(); room.enough && (wanted || sweep) {
		if err := h.syncCopies(hydrateSync); err != nil {
			return false, err
		}
		return true, h.copyNext(sweep)
	}
	if err := h.syncCopies(0); err != nil {
		return false, err
	}
	return false, h.rest(complete, room)
}

// missing reports whether any block is only in the base.
func (h *hydrator) missing() bool {
	return slices.ContainsFunc(h.overlays, func(o *Overlay) bool { return o.bytesAt(inBase) > 0 })
}

// noteSkip is called for each write that an overlay skips.
func (h *hydrator) noteSkip() {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := time.Now()
	if h.firstSkip.IsZero() {
		h.firstSkip = now
	}
	h.lastSkip = now
}

// waitsForBurst reports whether the pass over the disks waits for the end of skipped writes.
func (h *hydrator) waitsForBurst() bool {
	h.mu.Lock()
	burst := time.Since(h.lastSkip) < burstGap && time.Since(h.firstSkip) < longestBurst
	h.mu.Unlock()
	return burst && !h.exposed()
}

func (h *hydrator) syncCopies(least uint64) error {
	if time.Since(h.synced) >= hydrateSyncEvery {
		least, h.synced = 0, time.Now()
	}
	for _, o := range h.overlays {
		if err := o.syncCopy(least); err != nil {
			if !vfs.CanRetry(err) {
				h.syncFailed.Store(true)
			}
			return err
		}
	}
	return nil
}

// copyNext does one step in the first region that clients want, or else, with sweep, in the pass over the disks.
// After an error it moves on, so that one unreadable block does not hold up the others.
func (h *hydrator) copyNext(sweep bool) error {
	if sweep {
		h.setState(false, "")
	}
	for r, ok := h.firstWanted(); ok; r, ok = h.firstWanted() {
		if gap, ok := h.overlays[r.disk].find(inBase, r.blockRun); ok {
			r.first = gap.first
			err := h.step(&r, regionPause)
			if err != nil {
				h.dropFirstWanted()
			}
			return err
		}
		h.dropFirstWanted()
	}
	const search = 64 * pageBlocks // it holds a lock that writes need
	pause := sweepPause
	if h.exposed() {
		pause = exposedPause
	}
	for s := &h.sweep; sweep && h.missing(); {
		o := h.overlays[s.disk]
		if gap, ok := o.find(inBase, blockRun{s.first, s.first + search}); ok {
			s.blockRun = blockRun{gap.first, gap.first + hydrateStep/overlayBlock}
			err := h.step(s, pause)
			if err != nil {
				s.first = s.end
			}
			return err
		}
		if s.first += search; s.first*overlayBlock >= o.Size() {
			*s = region{disk: (s.disk + 1) % len(h.overlays)}
		}
	}
	return nil
}

// step copies the beginning of r, whose first block is in the base: either zeros or data. If some
// of that is lost, it shortens r to what it has tried.
func (h *hydrator) step(r *region, pause int) error {
	o := h.overlays[r.disk]
	base, version := o.currentBase()
	if err := h.stepFrom(base.(hydrationBase), version, r, pause); o.version.Load() == version {
		return err
	}
	return nil // The base may have been closed. The next step reads the new one.
}

func (h *hydrator) stepFrom(base hydrationBase, version uint64, r *region, pause int) error {
	o, off := h.overlays[r.disk], r.first*overlayBlock
	data, ok, err := base.NextData(off)
	switch {
	case err != nil:
		return err
	case !ok:
		o.adoptZeros(blockRun{r.first, allocMaxBlock}, version)
		return nil
	case data.Off/overlayBlock > r.first:
		o.adoptZeros(blockRun{r.first, data.Off / overlayBlock}, version)
		return nil
	}
	limit := min(r.end, roundUp(data.End())/overlayBlock)
	end := r.first + 1 // of the last block that is missing
	for gap, ok := o.find(inBase, blockRun{r.first, limit}); ok; gap, ok = o.find(inBase, blockRun{end, limit}) {
		end = gap.end
	}
	n := min(end*overlayBlock, o.Size()) - off
	if err := h.limit.Wait(h.ctx, int64(n), h.rate); err != nil {
		return err
	}
	err = h.giveWay(pause, func() error {
		p := slab.Get(int(n))
		defer slab.Put(p)
		base, version := o.currentBase() // It may have changed during the waits.
		return o.copyAroundLoss(base.(hydrationBase), p, off, version)
	})
	if redoubt.IsLost(err) {
		r.end = end
	}
	return err
}

// copyAroundLoss reads p from the base and adopts it. If some of it is lost, it tries ever smaller
// parts, and returns that error in the end.
func (o *Overlay) copyAroundLoss(base hydrationBase, p []byte, off, version uint64) (lost error) {
	parts := []redoubt.Extent{{Len: uint64(len(p))}}
	for i := 0; i < min(len(parts), readsAroundLoss); i++ {
		e := parts[i]
		err := base.ReadThrough(p[e.Off:e.End()], off+e.Off)
		if redoubt.IsLost(err) {
			if half := roundUp(e.Len / 2); e.Len > overlayBlock {
				parts = append(parts, redoubt.Extent{Off: e.Off, Len: half}, redoubt.Extent{Off: e.Off + half, Len: e.Len - half})
			}
			lost = err
			continue
		}
		if err == nil {
			err = o.adopt(p[e.Off:e.End()], off+e.Off, version)
		}
		if err != nil {
			return err
		}
	}
	return lost
}

// giveWay calls work. An automatic copy first waits for a slot, and afterwards pauses for that
// multiple of the work's duration if clients are active.
func (h *hydrator) giveWay(multiple int, work func() error) error {
	if !h.automatic {
		return work()
	}
	select {
	case h.slots <- struct{}{}:
		defer func() { <-h.slots }()
	case <-h.ctx.Done():
		return h.ctx.Err()
	}
	began := time.Now()
	if err := work(); err != nil {
		return err
	}
	before := h.seen
	if h.seen = h.requests(); h.seen == before {
		return nil
	}
	return uptime.Sleep(h.ctx, min(time.Duration(multiple)*time.Since(began), maxPause))
}

// setState records whether the copy is complete or why it is paused, and logs a change.
func (h *hydrator) setState(full bool, paused string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if full && !h.full {
		h.log.Info("the disks of the opened recovery point are now fully copied to this node; reads no longer need other nodes")
	}
	if paused != "" && paused != pausedForBurst && (h.paused == "" || h.paused == pausedForBurst) {
		h.log.Info("copying the export's disks to this node is paused", "why", paused)
	}
	h.full, h.paused = full, paused
}
