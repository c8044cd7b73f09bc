package source

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/disk/clientcache"
	"github.com/redoubt-dr/redoubt/source/freeze"
	"github.com/redoubt-dr/redoubt/timeline"
)

// BookmarkKind says how consistent a bookmark shall be.
type BookmarkKind int

// The kinds of a bookmark.
const (
	BookmarkCrash      BookmarkKind = iota // the moment of the call
	BookmarkApp                            // everything at rest, or no bookmark; crash-consistent after a failed thaw
	BookmarkAppOrCrash                     // at rest if that can be had
)

// Bookmarked is a bookmark that was placed.
type Bookmarked struct {
	Position redoubt.Position
	Time     time.Time
	App      bool // application-consistent
	// Hooks is how the hooks went, if there were any. Its Err is set if
	// something could not be thawed.
	Hooks freeze.Report
	Why   error // why App was wanted and is not; nil otherwise
}

// Bookmarks counts a group's bookmarks since its daemon's start.
type Bookmarks struct {
	App, Crash, Failed uint64
	Frozen             time.Duration // sum
	LastFrozen         time.Duration
	LastApp            time.Time // when the last application-consistent one was placed
	FrozenSince        time.Time // zero: nothing is frozen now
	Err                error     // why the last one failed or is not what was wanted; nil: it is
}

// bookmarks places bookmarks, and brings applications to rest for them.
type bookmarks struct {
	*core
	authority *authority
	contact   *contact
	exports   *exports
	copy      *copier
	freezer   *freeze.Freezer
	flusher   *clientcache.Flusher // for a planned failover; set together with freezer

	mu     sync.Mutex
	counts Bookmarks // without FrozenSince; guarded by mu
}

// add places a bookmark of the given kind.
func (bm *bookmarks) add(ctx context.Context, name string, kind BookmarkKind) (Bookmarked, error) {
	if err := redoubt.ValidName("bookmark", name); err != nil {
		return Bookmarked{}, err
	}
	if err := bm.awaitCopy(ctx, name); err != nil {
		return Bookmarked{}, err
	}
	var b Bookmarked
	var err error
	if kind != BookmarkCrash {
		b, err = bm.kind.mark(ctx, redoubt.Bookmark{Name: name, App: true})
	}
	if kind == BookmarkCrash || kind == BookmarkAppOrCrash && err != nil {
		why, hooks := err, b.Hooks
		b, err = bm.kind.mark(ctx, redoubt.Bookmark{Name: name})
		b.Why, b.Hooks = why, hooks
	}
	bm.count(&b, err)
	return b, err
}

func (bm *bookmarks) mayMark(name string) error {
	if s, stopped := bm.authority.stopped(); stopped { // its last write is its last record
		return bm.authority.stopError(s.Job)
	}
	if err := bm.authority.onlyWriter("add bookmark", name, "add the bookmark on the host that is the group's writer, which `redoubt status` shows"); err != nil {
		return err
	}
	if bm.authority.held().State == stateUnprotected || bm.contact.heard().lost != "" {
		return &redoubt.Error{Op: "add bookmark", Object: name, Err: fmt.Errorf("the group is unprotected or needs a resynchronisation, so its writes create no recovery points: %w", redoubt.ErrState),
			Hint: "run redoubt status to see how to resume replication"}
	}
	if _, gap := bm.custody.Gap(); gap {
		return &redoubt.Error{Op: "add bookmark", Object: name, Err: redoubt.ErrState, Hint: "the journal overflowed or a disk has grown, so there are no new recovery points until the secondary site has caught up"}
	}
	return nil
}

// copyPatience is how long a bookmark waits for the end of a first copy or a resynchronisation.
const copyPatience = 3 * time.Second

// awaitCopy is mayMark and checkCopied. It waits briefly for the copy, so that a script can bookmark a small new group.
func (bm *bookmarks) awaitCopy(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, copyPatience)
	defer cancel()
	for {
		if err := bm.mayMark(name); err != nil {
			return err
		}
		if err := bm.checkCopied(name); err == nil || uptime.Sleep(ctx, ackPoll) != nil {
			return err
		}
	}
}

// checkCopied fails while the disks are being copied, because a bookmark would be no recovery point.
// With snapshot capture, the bookmark's own cut completes the copy.
func (bm *bookmarks) checkCopied(name string) error {
	if bm.copiesInCuts || len(bm.host.targets()) == 0 || bm.copy.complete() {
		return nil
	}
	return &redoubt.Error{Op: "add bookmark", Object: name, Err: fmt.Errorf("the disks are still being copied to the secondary site: %w", redoubt.ErrState),
		Hint: "there are no new recovery points until the first copy or the resynchronisation is complete; redoubt status shows its progress"}
}

// place appends b, if ready is nil or still agrees, and makes it durable.
func (bm *bookmarks) place(ctx context.Context, b redoubt.Bookmark, ready func() error) (Bookmarked, error) {
	w, err := bm.disks.AppendMark(ctx, b, ready)
	if err != nil {
		return Bookmarked{}, err
	}
	if err := bm.journal.Sync(ctx, w.LSN); err != nil {
		return Bookmarked{}, err
	}
	return Bookmarked{Position: redoubt.Position{Epoch: bm.journal.Epoch(), LSN: w.LSN}, Time: w.When(), App: b.App}, nil
}

// siteIgnoresConfirmations reports whether the secondary site is known to run version 0.6.0.
func (bm *bookmarks) siteIgnoresConfirmations() bool {
	w := bm.contact.heard().welcome
	return w != nil && w.Jobs && !w.Thaws // Jobs marks a node's full answer.
}

// thawRecordTimeout bounds the wait for room in the journal.
const thawRecordTimeout = time.Minute

// recordThaw gives a bookmark the label that its thaw has earned, even if ctx has ended.
// timeline/thaw.go describes the records.
func (bm *bookmarks) recordThaw(ctx context.Context, name string, b Bookmarked) (Bookmarked, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), thawRecordTimeout)
	defer cancel()
	labelled := b.App
	b.Why = b.Hooks.Doubt()
	switch {
	case b.Why == nil && !labelled:
		if b.Why = bm.mayMark(name); b.Why == nil {
			_, b.Why = bm.place(ctx, redoubt.Bookmark{Name: timeline.ConfirmationName(b.Position.LSN)}, nil)
		}
	case b.Why != nil && labelled:
		if _, err := bm.place(ctx, redoubt.Bookmark{Name: timeline.CorrectionName(b.Position.LSN)}, nil); err != nil {
			return b, &redoubt.Error{Op: "record the failed thaw of the bookmark at", Object: b.Position.String(), Err: err,
				Hint: "the bookmark is only crash-consistent, although it may be listed as application-consistent; create it again"}
		}
	}
	b.App = b.Why == nil
	return b, nil
}

func (bm *bookmarks) count(b *Bookmarked, err error) {
	bm.mu.Lock()
	defer bm.mu.Unlock()
	m := &bm.counts
	switch {
	case err != nil:
		m.Failed++
	case b.App:
		m.App++
		m.LastApp = b.Time
	default:
		m.Crash++
	}
	if len(b.Hooks.Steps) > 0 {
		m.LastFrozen = b.Hooks.Frozen
		m.Frozen += b.Hooks.Frozen
	}
	m.Err = errors.Join(err, b.Why, b.Hooks.Err)
}

// counted returns the counters.
func (bm *bookmarks) counted() Bookmarks {
	since, _ := bm.freezer.Frozen()
	bm.mu.Lock()
	defer bm.mu.Unlock()
	m := bm.counts
	m.FrozenSince = since
	return m
}

// freeze does Group.Freeze.
func (bm *bookmarks) freeze(ctx context.Context, name string) (thaw func() freeze.Report, err error) {
	if bm.freezer.Empty() {
		return func() freeze.Report { return freeze.Report{} }, nil
	}
	z, _, err := bm.freezer.FreezeUsed(ctx, name, !bm.exports.inUse())
	if err != nil {
		return nil, err
	}
	return z.Thaw, nil
}

// hooks returns what a freezer needs to know of a configuration.
func (bm *bookmarks) hooks(cfg *GroupConfig) freeze.Options {
	o := freeze.Options{
		Group: string(cfg.Name), Mounts: cfg.Hooks.Mounts, Scripts: cfg.Hooks.Scripts, Step: cfg.Hooks.Time, Hold: cfg.Hooks.Hold,
		Note: filepath.Join(bm.folder(), "frozen.json"), Own: []string{bm.host.DataDir, bm.host.RunDir, bm.journalDir()}, Logger: bm.log,
		Env: []string{"REDOUBT_HOST=" + bm.host.Name}, Guest: bm.tenant(),
	}
	for _, d := range withImages(cfg.Disks) {
		o.Own = append(o.Own, d.Path)
	}
	return o
}

// open thaws what an earlier life has left frozen.
func (bm *bookmarks) open() (err error) {
	o := bm.hooks(&bm.cfg)
	for _, m := range o.Mounts {
		if _, err := os.Lstat(m); errors.Is(err, fs.ErrNotExist) {
			bm.complain("a mount point in hooks.mounts does not exist; application-consistent bookmarks fail until it does", "mount", m, "hint", "check the spelling of the path in hooks.mounts")
		}
	}
	bm.freezer, err = freeze.Open(o)
	if bm.freezer == nil {
		return err
	}
	bm.flusher = clientcache.Open(bm.folder(), bm.log)
	if err != nil {
		bm.log.Error("cannot thaw the file systems or applications that redoubtd had frozen before it restarted", "err", err, "hint", redoubt.Hint(err))
	}
	return nil
}

// close thaws everything, and refuses to freeze again.
func (bm *bookmarks) close() error {
	if bm.freezer == nil {
		return nil
	}
	bm.flusher.Close()
	return bm.freezer.Close()
}

// scheduledName is the form of the names of scheduled bookmarks, in UTC.
const scheduledName = "auto-20060102T150405Z"

// start makes a bookmark at every multiple of the configured time, until
// ctx is done. With hooks it is application-consistent if that can be had.
func (bm *bookmarks) start(ctx context.Context, wg *sync.WaitGroup) {
	whileSet(ctx, wg, bm.core, func(s *settings) time.Duration { return s.BookmarkEvery }, func(schedule context.Context, every time.Duration) {
		bm.repeat(ctx, schedule, every)
	})
}

// repeat ends with its schedule; a bookmark that is under way then ends with ctx alone.
func (bm *bookmarks) repeat(ctx, schedule context.Context, every time.Duration) {
	for {
		now := bm.host.Now()
		due := now.Truncate(every).Add(every)
		if uptime.Sleep(schedule, due.Sub(now)) != nil {
			return
		}
		if _, _, whole := bm.copy.Progress(); !whole {
			continue // there is no recovery point yet
		}
		kind := BookmarkCrash
		if !bm.freezer.Empty() {
			kind = BookmarkAppOrCrash
		}
		b, err := bm.add(ctx, due.UTC().Format(scheduledName), kind)
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			bm.log.Warn("a scheduled bookmark failed", "err", err, "hint", redoubt.Hint(err))
		case b.Why != nil:
			bm.log.Warn("a scheduled bookmark is only crash-consistent, because the freeze or the thaw failed", "position", b.Position.String(), "err", b.Why, "hint", redoubt.Hint(b.Why))
		default:
			bm.log.Info("created a scheduled bookmark", "position", b.Position.String(), "app", b.App, "frozen", b.Hooks.Frozen.Round(time.Millisecond))
		}
	}
}
