package archiver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/internal/base/complaint"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/policy"
	"github.com/redoubt-dr/redoubt/timeline"
)

const (
	// tick is that of the policies, so an idle node does not wake more often.
	tick = 2 * time.Second
	// A node runs at most this many uploads and verifications at once. The limits are separate,
	// so that neither kind can hold up the other.
	maxUploads       = 3
	maxVerifications = 1
)

type taskKind int

const (
	uploadTask taskKind = iota
	verifyTask
	markTask
	upkeepTask
	folderTask
)

// A task is one run of some work on a group, or on the whole bucket.
type task struct {
	kind  taskKind
	uuid  string    // of the group; empty for the upkeep
	since time.Time // when it last ran; the earliest goes first
	run   func(context.Context, *connection) error
}

type taskKey struct {
	kind taskKind
	uuid string
}

// scheduler starts and cancels the tasks of this node. Only Run's goroutine uses it.
type scheduler struct {
	*Archiver
	version       uint64      // of the settings
	conn          *connection // nil until a task needs it
	running       map[taskKey]context.CancelFunc
	done          chan taskResult
	complaints    complaint.Causes
	folderChecked time.Time
}

type taskResult struct {
	taskKey
	err error // the task could not record its outcome
}

func newScheduler(a *Archiver) *scheduler {
	return &scheduler{Archiver: a, running: map[taskKey]context.CancelFunc{}, done: make(chan taskResult)}
}

// ended forgets a task, and returns its error.
func (s *scheduler) ended(r taskResult) error {
	s.running[r.taskKey]()
	delete(s.running, r.taskKey)
	return r.err
}

// Run carries out this node's tasks until ctx is done.
func (a *Archiver) Run(ctx context.Context) {
	s := newScheduler(a)
	defer s.stop()
	timer := time.NewTimer(uptime.UntilTick(tick))
	defer timer.Stop()
	for {
		var err error
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
			timer.Reset(uptime.UntilTick(tick))
		case r := <-s.done:
			err = s.ended(r) // After an error the task is still due, but it waits for the next tick.
		}
		if err == nil {
			err = s.round(ctx)
		}
		if err != nil && !errors.Is(err, context.Canceled) {
			s.complaints.Warn(a.o.Logger, time.Now(), "round", "cannot update the archive; will retry", "err", err, "hint", redoubt.Hint(err))
		}
	}
}

// stop cancels all tasks, waits for them, and closes the connection.
func (s *scheduler) stop() {
	for _, cancel := range s.running {
		cancel()
	}
	for len(s.running) > 0 {
		_ = s.ended(<-s.done) // it was cancelled
	}
	if s.conn != nil {
		s.conn.bucket.Close()
		s.conn = nil
	}
}

// round starts the tasks that are due, and cancels those that another node now has to run.
func (s *scheduler) round(ctx context.Context) error {
	current, err := s.readSettings()
	if err != nil {
		return err
	}
	if current.Version != s.version {
		s.stop()
		s.version, s.folderChecked = current.Version, time.Time{}
		s.setFolderError(nil)
	}
	set := &current.Value
	if !set.active() {
		return nil
	}
	schedules, err := s.o.Schedules()
	if err != nil {
		return err
	}
	var due []task
	var changed []catalog.Group
	mine := map[string]bool{"": s.o.Cluster.IsLeader()}
	for _, g := range s.o.Cluster.Catalog().Groups() {
		if g.Owner != s.o.Cluster.ID() {
			continue
		}
		r, bad := s.readRecord(set, g.UUID)
		if bad != nil {
			continue // Health reports the document, and the other groups go on.
		}
		mine[g.UUID] = true
		wanted := schedules(&g)
		schedule := effective(wanted, &g, set)
		if r.Scheduled.IsZero() != (schedule.Every == 0) || wanted != (policy.Archive{At: wanted.At, Every: r.Every, Keep: r.Keep, Counts: r.Counts}) {
			changed = append(changed, g)
		}
		due = append(due, s.dueTasks(&g, r, schedule, set)...)
	}
	if mine[""] && s.upkeepDue(set) {
		due = append(due, task{kind: upkeepTask, run: s.upkeep})
	}
	if now := s.o.Now(); archive.IsFolder(set.URL) && now.Sub(s.folderChecked).Abs() >= time.Minute {
		s.folderChecked, due = now, append(due, task{kind: folderTask, run: s.checkFolder})
	}
	for key, cancel := range s.running {
		if !mine[key.uuid] && key.kind != folderTask {
			cancel()
		}
	}
	if err := s.noteSchedules(ctx, set, changed, schedules); err != nil {
		return err
	}
	return s.start(ctx, set, due)
}

// effective returns the schedule that applies to a group in its present state, within the site's limit.
func effective(schedule policy.Archive, g *catalog.Group, s *settings) policy.Archive {
	if g.Baseline == 0 || g.State == catalog.StateUnprotected {
		return policy.Archive{}
	}
	return limited(schedule, s)
}

func limited(schedule policy.Archive, s *settings) policy.Archive {
	if schedule.Keep > s.MaxKeep { // The interval shrinks too if the newest point would otherwise expire.
		schedule.Keep, schedule.Every = s.MaxKeep, min(schedule.Every, s.MaxKeep/2)
	}
	return schedule
}

// dueTasks returns what is to be done now for one group.
func (s *scheduler) dueTasks(g *catalog.Group, r *record, schedule policy.Archive, set *settings) (due []task) {
	now, all := s.o.Now(), s.suspicions(g)
	marked := len(r.Points) == 0 || r.marksState(all) == r.Marked
	switch i := r.nextRepair(now); {
	case r.Failure.waits(now, set):
	case len(r.Requests) > 0:
		q := r.Requests[0]
		due = append(due, task{uploadTask, g.UUID, time.Time{}, func(ctx context.Context, c *connection) error { return s.uploadRequested(ctx, c, g, q) }})
	case r.due(g, schedule, now):
		if r.rolledBack(g) {
			schedule.At = "latest" // An earlier bookmark would not become the archive's newest point.
		}
		due = append(due, task{uploadTask, g.UUID, latest(r.Current, r.Failure.Time), func(ctx context.Context, c *connection) error { return s.uploadScheduled(ctx, c, g, schedule) }})
	case i >= 0 && marked: // The record forgets the damaged copy, so the bucket must have its mark first.
		due = append(due, task{uploadTask, g.UUID, now, func(ctx context.Context, c *connection) error { return s.repair(ctx, c, g, r.Points[i]) }})
	}
	if !marked && !r.MarkFailure.waits(now, set) {
		due = append(due, task{markTask, g.UUID, r.MarkFailure.Time, func(ctx context.Context, c *connection) error { return s.mark(ctx, c, g, r, all, schedule) }})
	}
	if v := r.Verification; set.VerifyEvery != 0 && len(r.Points) > 0 && now.Sub(v.Time).Abs() >= timeline.Day && !v.Failure.waits(now, set) {
		due = append(due, task{verifyTask, g.UUID, latest(v.Time, v.Failure.Time), func(ctx context.Context, c *connection) error { return s.verify(ctx, c, g) }})
	}
	return due
}

// due reports whether an interval has begun since the last scheduled upload. Intervals are aligned
// to the clock, so a daily one begins at midnight UTC.
func (r *record) due(g *catalog.Group, schedule policy.Archive, now time.Time) bool {
	found := latest(r.FoundMissing, r.Verification.Time)
	if damaged := !r.newest().sound() && found.After(r.Current) && !found.After(now); damaged || r.rolledBack(g) {
		return schedule.Every != 0 // The newest point is replaced without waiting for the next interval.
	}
	for _, t := range schedule.Tiers() {
		if !t.Start(now).Equal(t.Start(r.Current)) {
			return true
		}
		if t.Every == schedule.Every { // The calendar takes the place of the interval.
			schedule.Every = 0
		}
	}
	return schedule.Every != 0 && !now.Truncate(schedule.Every).Equal(r.Current.Truncate(schedule.Every))
}

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

// noteSchedules records that the schedules of groups have changed. Lateness counts from when a group
// gained its schedule. A host can weaken a schedule by changing its labels, so that raises an alert.
func (s *scheduler) noteSchedules(ctx context.Context, set *settings, groups []catalog.Group, schedules func(*catalog.Group) policy.Archive) error {
	for _, g := range groups[:min(len(groups), 64)] { // The rest follow in the next rounds.
		wanted := schedules(&g)
		var was policy.Archive
		var stopped bool
		err := s.update(ctx, set, g.UUID, func(r *record) {
			scheduled := effective(wanted, &g, set).Every != 0
			was, stopped = policy.Archive{Every: r.Every, Keep: r.Keep, Counts: r.Counts}, !scheduled && !r.Scheduled.IsZero()
			if r.Every, r.Keep, r.Counts = wanted.Every, wanted.Keep, wanted.Counts; !scheduled {
				r.Scheduled = time.Time{}
			} else if r.Scheduled.IsZero() {
				r.Scheduled = s.o.Now()
			}
		})
		if err != nil {
			return err
		}
		e := events.Event{Action: "stop", Object: "group/" + string(g.ID), Text: "the group is no longer archived on a schedule"}
		if wanted.WeakerThan(was) {
			e.Codes, e.Hint = []string{events.CodeProtectionReduced}, "to see which policies and labels apply, run redoubt policy explain "+string(g.ID)
			if wanted.Every != 0 {
				e.Action, e.Text = "reduce", fmt.Sprintf("the group's archive schedule is now %q, and was %s", wanted, strings.TrimSpace(was.String()))
			}
		}
		if stopped || e.Codes != nil {
			s.report(e, nil)
		}
	}
	return nil
}

// start starts as many of the tasks as the limits allow.
func (s *scheduler) start(ctx context.Context, set *settings, due []task) error {
	room := map[taskKind]int{uploadTask: maxUploads, verifyTask: maxVerifications, markTask: maxUploads, upkeepTask: 1, folderTask: 1}
	for key := range s.running {
		room[key.kind]--
	}
	slices.SortStableFunc(due, func(a, b task) int { return a.since.Compare(b.since) })
	for _, t := range due {
		key := taskKey{t.kind, t.uuid}
		if room[t.kind] <= 0 || s.running[key] != nil {
			continue
		}
		if s.conn == nil {
			var err error
			if s.conn, err = s.reconnect(set, 0); err != nil {
				return err
			}
		}
		room[t.kind]--
		ctx, cancel := context.WithCancel(ctx)
		s.running[key] = cancel
		go func(c *connection) { s.done <- taskResult{key, t.run(ctx, c)} }(s.conn)
	}
	return nil
}
