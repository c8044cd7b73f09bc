package source

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/base/waitlock"
	"github.com/redoubt-dr/redoubt/source/freeze"
)

// partOf is this group's part in a bookmark of several groups. It ends with
// Release or Abort, or by itself: the hold at its limit, the hooks at theirs.
type partOf struct {
	mark   redoubt.Bookmark
	frozen *freeze.Frozen // nil: without hooks
	hold   *blockdev.Hold // nil until hold
	at     redoubt.Position
	when   time.Time // of the record at
}

// jointMarks is how the group takes part in bookmarks of several groups, one at a time.
type jointMarks struct {
	*core
	bookmarks *bookmarks

	mu   waitlock.Mutex // held over a step
	part *partOf        // nil: none; guarded by mu
}

// Released says how a group's part in a bookmark of several groups went.
type Released struct {
	Position redoubt.Position
	Held     time.Duration
	Hooks    freeze.Report // empty without hooks
}

func barrierError(name string, err error, hint string) error {
	return &redoubt.Error{Op: opJointMark, Object: name, Err: err, Hint: hint}
}

// over reports whether no peer waits for b any more.
func (b *partOf) over() bool {
	holding, frozen := b.hold != nil && b.hold.Check() == nil, b.frozen != nil && b.frozen.Check() == nil
	return !holding && !frozen
}

// join begins the group's part, or finds it. One set at a time.
func (ba *jointMarks) join(m redoubt.Bookmark) (*partOf, error) {
	if err := redoubt.ValidName("bookmark", m.Name); err != nil {
		return nil, err
	}
	if err := ba.supports(opJointMark, m.Name); err != nil {
		return nil, err
	}
	if m.Set.IsZero() {
		return nil, barrierError(m.Name, redoubt.ErrInvalid, "the request has no ID for the multi-group bookmark")
	}
	if err := ba.bookmarks.mayMark(m.Name); err != nil {
		return nil, err
	}
	if err := ba.bookmarks.checkCopied(m.Name); err != nil {
		return nil, err
	}
	switch b := ba.part; {
	case b == nil || b.mark.Set != m.Set && b.over():
		ba.part = &partOf{mark: m}
	case b.mark.Set != m.Set:
		return nil, barrierError(m.Name, fmt.Errorf("the group is busy with the multi-group bookmark %s: %w", b.mark.Name, redoubt.ErrState), "try again when the other multi-group bookmark is finished")
	}
	return ba.part, nil
}

// freeze does Group.BarrierFreeze.
func (ba *jointMarks) freeze(ctx context.Context, m redoubt.Bookmark) (freeze.Report, error) {
	ba.mu.Lock()
	defer ba.mu.Unlock()
	b, err := ba.join(m)
	if err != nil || b.frozen != nil {
		return freeze.Report{}, err
	}
	z, r, err := ba.bookmarks.freezer.Freeze(ctx, m.Name)
	if err != nil {
		ba.part = nil
		ba.bookmarks.count(&Bookmarked{Hooks: r}, err)
		return r, err
	}
	b.frozen = z
	return r, nil
}

// hold does Group.BarrierHold.
func (ba *jointMarks) hold(ctx context.Context, m redoubt.Bookmark, limit time.Duration) (redoubt.Position, error) {
	ba.mu.Lock()
	defer ba.mu.Unlock()
	b, err := ba.join(m)
	if err != nil {
		return redoubt.Position{}, err
	}
	if b.hold != nil {
		return b.at, b.hold.Check()
	}
	if b.hold, err = ba.disks.Hold(limit); err != nil {
		ba.leave()
		return redoubt.Position{}, err
	}
	b.mark.App = b.frozen != nil
	w, err := ba.disks.AppendMark(ctx, b.mark, func() error {
		if b.frozen != nil {
			if err := b.frozen.Check(); err != nil {
				return err
			}
		}
		return b.hold.Check()
	})
	if err != nil {
		ba.bookmarks.count(&Bookmarked{Hooks: ba.leave()}, err)
		return redoubt.Position{}, err
	}
	b.at, b.when = redoubt.Position{Epoch: ba.journal.Epoch(), LSN: w.LSN}, w.When()
	return b.at, nil
}

// release does Group.BarrierRelease.
func (ba *jointMarks) release(ctx context.Context, set redoubt.SetID) (Released, error) {
	ba.mu.Lock()
	defer ba.mu.Unlock()
	b := ba.part
	if b == nil || b.mark.Set != set || b.hold == nil {
		return Released{}, barrierError(set.String(), fmt.Errorf("the group is no longer part of this multi-group bookmark: %w", redoubt.ErrState), "the bookmark was cancelled or timed out for this group, or redoubtd was restarted")
	}
	r := Released{Position: b.at}
	var err error
	r.Held, err = b.hold.Release()
	err = errors.Join(err, ba.journal.Sync(ctx, b.at.LSN))
	r.Hooks = ba.leave()
	if doubt := r.Hooks.Doubt(); err == nil && doubt != nil { // all bookmarks of a set have the same consistency
		err = barrierError(b.mark.Name, doubt, redoubt.Hint(doubt))
	}
	if err == nil {
		err = ba.rememberBookmark(b.mark, b.at)
	}
	ba.bookmarks.count(&Bookmarked{Position: b.at, Time: b.when, App: b.mark.App, Hooks: r.Hooks}, err)
	return r, err
}

// abort does Group.BarrierAbort.
func (ba *jointMarks) abort(set redoubt.SetID) freeze.Report {
	ba.mu.Lock()
	defer ba.mu.Unlock()
	if ba.part == nil || ba.part.mark.Set != set {
		return freeze.Report{}
	}
	return ba.leave()
}

// leave ends the group's part. The caller holds mu.
func (ba *jointMarks) leave() (r freeze.Report) {
	b := ba.part
	ba.part = nil
	if b.hold != nil {
		_, _ = b.hold.Release() // the caller has asked for its verdict, or gives up
	}
	if b.frozen != nil {
		r = b.frozen.Thaw()
	}
	return r
}
