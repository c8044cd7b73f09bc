package home

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

const (
	overlayPoll = 500 * time.Millisecond
	// checkpointEvery is how often the last consistent write is saved. A span that is noticed
	// right after a restart starts up to this much too early.
	checkpointEvery = time.Minute
	// confirmEvery is how often the secondary is asked for a mark until it has it.
	confirmEvery = 2 * time.Second

	markMethod = "machine.mark"
)

// overlayWatcher marks the spans of a machine's external snapshots in its group's history.
type overlayWatcher struct {
	k         *Reconciler
	tracker   overlayTracker
	committed bool // libvirt has reported a commit that the tracker has not seen yet
	dirty     bool // the span has changed since the state was saved
	saved     checkpoint
	savedAt   time.Time
	problem   string // the last one that was logged

	// confirmMarks asks the secondary about the mark in pending, and puts its reply into answer.
	pending atomic.Pointer[redoubt.Position]
	answer  atomic.Pointer[markAnswer]
}

// watchOverlays runs until ctx ends. It does not share the reconciler's rounds, which can wait for a
// guest for minutes.
func (k *Reconciler) watchOverlays(ctx context.Context) {
	w := &overlayWatcher{k: k, tracker: overlayTracker{socket: k.socket}}
	b, err := k.group.MarkState()
	if err == nil {
		w.tracker.overlayState, err = decodeOverlayState(b)
	}
	if err != nil {
		k.log.Error("cannot mark the recovery points that the VM's external snapshots make inconsistent", "err", err)
		return
	}
	k.unmerged.Store(new(w.tracker.Unmerged))
	done := make(chan struct{})
	defer func() { <-done }()
	go func() {
		defer close(done)
		w.confirmMarks(ctx)
	}()
	for ctx.Err() == nil {
		if id, ok := w.domain(); ok {
			// The reconciler's round reports that libvirt is away or lacks the domain.
			_ = k.libvirt.Watch(ctx, id, func(watch *libvirt.Watch) error { return w.follow(ctx, id, watch) })
		}
		_ = uptime.Sleep(ctx, overlayPoll)
	}
}

// domain returns the domain to watch, if there is one and this host has production.
func (w *overlayWatcher) domain() (uuid.UUID, bool) {
	r := w.k.records.now()
	return r.UUID, r.Name != "" && w.k.isWriter()
}

// follow polls the domain for as long as the connection lasts and the domain is to be watched.
func (w *overlayWatcher) follow(ctx context.Context, id uuid.UUID, watch *libvirt.Watch) error {
	group := w.k.group
	for first := true; ; first = false {
		if now, ok := w.domain(); !ok || now != id {
			return nil
		}
		before := group.Head()
		storage, err := watch.Storage()
		if err != nil {
			return err
		}
		after := group.Head()
		epoch, known := group.Role().Lineage.Find(after.Epoch)
		if !known { // a group that has not met its secondary yet
			epoch = redoubt.Fork{Epoch: after.Epoch}
		}
		if before.Epoch == after.Epoch {
			accepted := w.k.accepted.Load()
			changed := w.tracker.observe(poll{storage, epoch, before.LSN, after.LSN, w.committed, first, accepted})
			w.k.unmerged.Store(new(w.tracker.Unmerged))
			if accepted {
				w.k.accepted.Store(false)
			}
			w.dirty, w.committed = w.dirty || changed, false
			w.complain(ctx, w.record(ctx))
		}
		committed, err := watch.Wait(overlayPoll)
		if err != nil {
			return err
		}
		w.committed = w.committed || committed
	}
}

// record saves the tracker's state, and places the mark that is due. After an error, the next poll
// tries again.
func (w *overlayWatcher) record(ctx context.Context) error {
	t := &w.tracker
	if a := w.answer.Swap(nil); a != nil && a.Position == (redoubt.Position{Epoch: t.Epoch, LSN: t.Marked}) {
		if !a.Found { // it fell into a gap
			t.Marked = 0
		} else if t.Until != 0 {
			t.InSpan, t.After, t.Until, t.Marked, w.dirty = false, 0, 0, 0, true
		}
	}
	if err := w.save(); err != nil || !t.InSpan {
		return err
	}
	if t.Marked == 0 {
		at, err := w.k.group.Mark(ctx, t.mark().Name())
		if err != nil {
			return err
		}
		w.k.log.Info("marked the recovery points taken during an external snapshot as possibly inconsistent", "after", t.After, "until", t.Until)
		t.Marked, w.dirty = at.LSN, true
	}
	w.pending.Store(&redoubt.Position{Epoch: t.Epoch, LSN: t.Marked})
	return w.save()
}

// save makes the state durable if the span has changed, or if the saved checkpoint is outdated.
func (w *overlayWatcher) save() error {
	now, c := w.k.host.Now(), w.tracker.Consistent
	behind := c.LSN != w.saved.LSN && now.Sub(w.savedAt).Abs() >= checkpointEvery
	outdated := behind || c.Run != w.saved.Run || c.Layers != w.saved.Layers
	if !w.dirty && !outdated {
		return nil
	}
	b, err := json.Marshal(w.tracker.overlayState)
	if err == nil {
		err = w.k.group.SaveMarkState(b)
	}
	if err == nil {
		w.dirty, w.saved, w.savedAt = false, c, now
	}
	return err
}

// complain logs err unless it is the same as last time.
func (w *overlayWatcher) complain(ctx context.Context, err error) {
	if err == nil || ctx.Err() != nil {
		w.problem = ""
	} else if err.Error() != w.problem {
		w.problem = err.Error()
		w.k.log.Warn("cannot mark the recovery points taken during an external snapshot; will retry", "err", err, "hint", redoubt.Hint(err))
	}
}

// confirmMarks asks the secondary whether the newest mark has arrived. A journal that overflows
// gives up its bookmarks together with its writes, and the mark then has to be placed again.
func (w *overlayWatcher) confirmMarks(ctx context.Context) {
	var answered redoubt.Position
	for ; ctx.Err() == nil; _ = uptime.Sleep(ctx, confirmEvery) {
		at := w.pending.Load()
		if at == nil || *at == answered {
			continue
		}
		status, a := w.k.group.Status(), new(markAnswer)
		if status.Acked >= at.LSN && w.k.host.Call(ctx, markMethod, markQuestion{w.k.id, status.UUID, *at}, a) == nil {
			answered = *at
			w.answer.Store(a)
		}
	}
}

// markQuestion asks whether the secondary has a bookmark at a position.
type markQuestion struct {
	Group    redoubt.GroupID  `json:"group"`
	UUID     string           `json:"uuid"` // of the group
	Position redoubt.Position `json:"position"`
}

type markAnswer struct {
	Position redoubt.Position `json:"position"`
	Found    bool             `json:"found"`
}

var errNotCommitted = errors.New("the secondary site has not yet stored the writes up to the requested position")

// ServeMarks has a master target tell hosts whether their marks have arrived.
func ServeMarks(hosts *rpc.Server, node *cluster.Node) {
	rpc.HandleJSON(hosts, markMethod, func(_ context.Context, peer pki.Identity, q markQuestion) (markAnswer, error) {
		c := node.Catalog()
		if !isHostOf(c, peer, q.Group, q.UUID) {
			return markAnswer{}, fmt.Errorf("%s is not the host of the requested group: %w", peer, redoubt.ErrDenied)
		}
		// Bookmarks are committed before their segments, so one that is missing now never comes.
		if head, _ := c.Head(q.Group, q.Position.Epoch); head < q.Position.LSN {
			return markAnswer{}, errNotCommitted
		}
		past, _ := c.Timeline(q.Group)
		_, found := past.Bookmarks.Find(q.Position)
		return markAnswer{q.Position, found}, nil
	})
}
