package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/restore/bisect"
	"github.com/redoubt-dr/redoubt/internal/restore/guestfs"
	"github.com/redoubt-dr/redoubt/internal/restore/guestfs/appliance"
	"github.com/redoubt-dr/redoubt/timeline"
)

// fileHistory is a guestfs.History of one path in a group. It numbers the single writes from 1.
type fileHistory struct {
	*files
	ctx      context.Context
	group    redoubt.GroupID
	path     string
	progress func(string) error

	points    bisect.Points
	newest    int // may lie after the range of a request
	times     map[int]time.Time
	examined  map[int]bool
	appliance *appliance.Appliance // private, and switched from point to point
	warnings  []string
	hint      string // for a path that is not found
	err       error  // ends the search at the next Open
}

func (s *files) newFileHistory(ctx context.Context, group redoubt.GroupID, path string) *fileHistory {
	return &fileHistory{files: s, ctx: ctx, group: group, path: path, progress: func(string) error { return nil }, times: map[int]time.Time{}, examined: map[int]bool{}}
}

// span numbers the points, and returns the first and the last of a request. Both arguments may be empty.
func (h *fileHistory) span(sinceSpec, untilSpec string) (first, last int, err error) {
	until, _, err := h.target.resolve(h.ctx, h.group, cmp.Or(untilSpec, "latest"))
	if err != nil {
		return 0, 0, err
	}
	var since redoubt.Position
	if sinceSpec != "" {
		since, _, err = h.target.resolve(h.ctx, h.group, sinceSpec)
		spec, _ := timeline.ParsePoint(sinceSpec) // resolve reports the error.
		if beforeOldest := !spec.Time.IsZero() && errors.Is(err, redoubt.ErrNotFound); err != nil && !beforeOldest {
			return 0, 0, err
		}
	}
	// The writes after until tell how long its state lasted, unless it is on a branch.
	g, err := h.target.Store.History().Group(h.group)
	if err != nil {
		return 0, 0, err
	}
	end := until
	if slices.ContainsFunc(g.Lineage.Path(g.Committed), func(st redoubt.Stretch) bool { return st.Epoch == until.Epoch && until.LSN <= st.To }) {
		end = g.Committed
	}
	if h.points, err = h.target.Store.History().AllPoints(h.ctx, h.group, end); err != nil {
		return 0, 0, err
	}
	h.newest = int(h.points.UpTo(end.LSN))
	h.times[h.newest+1] = time.Now()
	if last = int(h.points.UpTo(until.LSN)); last == 0 || since.LSN > until.LSN {
		return 0, 0, fmt.Errorf("there are no recovery points between --since and --until: %w", redoubt.ErrInvalid)
	}
	return max(1, int(h.points.UpTo(since.LSN))), last, nil
}

func (h *fileHistory) position(point int) redoubt.Position { return h.points.At(uint64(point)) }

func (h *fileHistory) Time(point int) time.Time {
	t, ok := h.times[point]
	if !ok && h.err == nil {
		var err error
		_, t, err = h.target.Store.History().Resolve(h.ctx, h.group, timeline.PointSpec{Position: h.position(point)})
		if !errors.Is(err, redoubt.ErrNotFound) { // Open reports a point that was pruned during the search.
			h.err = err
		}
		h.times[point] = t
	}
	return t
}

func (h *fileHistory) Before(t time.Time) int {
	if p, _, err := h.target.Store.History().Resolve(h.ctx, h.group, timeline.PointSpec{Time: t}); err == nil && slices.ContainsFunc(h.points, func(st redoubt.Stretch) bool {
		return st.Epoch == p.Epoch && st.From < p.LSN && p.LSN <= st.To
	}) {
		return int(h.points.UpTo(p.LSN))
	}
	// The time is outside the history or on a branch, or a clock was set back.
	return sort.Search(h.newest, func(i int) bool { return h.Time(i + 1).After(t) })
}

func (h *fileHistory) Open(point int, fn func(guestfs.Node) error) error {
	h.examined[point] = true
	report := func() error {
		return h.progress(fmt.Sprintf("examining recovery point %s (%d so far)", h.position(point), len(h.examined)))
	}
	if err := cmp.Or(h.err, report()); err != nil {
		return h.fail(err)
	}
	view, err := h.target.Store.View(h.ctx, h.group, h.position(point))
	if errors.Is(err, redoubt.ErrNotFound) { // pruned during the search
		return redoubt.NewRemoteError(err.Error(), redoubt.ErrInvalid)
	} else if err != nil {
		return h.fail(err)
	}
	defer view.Close()
	p := &openPoint{files: h.files, ctx: h.ctx, group: h.group, view: view, path: h.path, starting: h.progress, deadline: time.Now().Add(filePatience)}
	f, err := p.lookup(func() error { return h.switchTo(p) })
	if h.hint = cmp.Or(h.hint, p.volumeHint); p.volumeHint == "" {
		h.hint = "check the name with `redoubt files ls --at TIME`; a file that was never synced is in no point; for a short-lived file, run `redoubt files versions` with --since and --until, or more --samples; for a file that a failover lost, see `redoubt branch list`"
	}
	for _, w := range p.warnings {
		h.warn(w)
	}
	if errors.Is(err, appliance.ErrNotInstalled) {
		return h.fail(err)
	} else if err != nil {
		return err
	}
	// A large tree takes long to list, and the client gives up on a silent node.
	done := make(chan struct{})
	var reporter sync.WaitGroup
	defer reporter.Wait()
	defer close(done)
	reporter.Go(func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(time.Second):
				_ = report() // If the client has gone, the context ends fn.
			}
		}
	})
	p.deadline = time.Now().Add(treeListTime)
	return fn(f)
}

var errSearchFailed = errors.New("the search has failed")

// fail keeps err for the response, and returns an error that the search does not take for a missing or
// damaged file.
func (h *fileHistory) fail(err error) error {
	h.err = err
	return errSearchFailed
}

// treeListTime bounds the reading of one point after the path was found.
const treeListTime = 5 * filePatience

func (h *fileHistory) warn(text string) {
	if !slices.Contains(h.warnings, text) {
		h.warnings = append(h.warnings, text)
	}
}

// switchTo gives p the search's appliance. It starts another only if that cannot read p, for example
// because a disk has grown.
func (h *fileHistory) switchTo(p *openPoint) (err error) {
	if h.appliance == nil || h.appliance.Wait(h.ctx) != nil || h.appliance.Switch(h.ctx, p.reopen) != nil {
		if h.releaseAppliance(); h.ctx.Err() != nil {
			return h.ctx.Err()
		}
		h.appliance, err = h.appliances.Acquire("", p.reopen)
	}
	p.appliance = h.appliance
	return err
}

func (h *fileHistory) releaseAppliance() {
	if h.appliance != nil {
		h.appliance.Release()
		h.appliance = nil
	}
}

// restedAt returns the newest point at or before p in which the path rested, or p if it finds none.
func (h *fileHistory) restedAt(p redoubt.Position) (redoubt.Position, error) {
	first, last, err := h.span("", p.String())
	if err != nil {
		return p, err
	}
	point, err := (&guestfs.Search{History: h, First: first, Last: last, Limit: previousPoints}).Rested()
	return h.position(point), cmp.Or(h.err, err)
}
