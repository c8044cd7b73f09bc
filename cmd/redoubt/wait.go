package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"iter"
	"strings"
	"sync"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// No command waits silently. A command that polls ranges over app.poll and reports its
// progress to the wait; ask does the same for every single call. While the wait lasts,
// a goroutine writes to standard error what the command is waiting for, how far that is,
// and each health reason of the node and the group with its hint:
//
//	waiting for reverse replication of db (4s): 8.0 MiB of 16.0 MiB (50 %)
//	  db: warning: no contact with host1 (check that the old primary runs and can be reached)
//
// The goroutine asks for the status itself, so it also explains a call that blocks.

const (
	// waitInterval is how long a wait stays quiet, and how often it then looks for news.
	waitInterval = 2 * time.Second
	// waitReminder is the number of intervals after which a wait without news is shown again.
	waitReminder = 5
)

// wait is something that a command is waiting for.
type wait struct {
	app         *app
	what, group string
	began       time.Time
	cancel      context.CancelFunc
	watcher     sync.WaitGroup
	estimate    estimator // belongs to the watcher

	mu       sync.Mutex
	progress string
	line     string          // the progress that was shown last
	shown    map[string]bool // the obstacles that were shown and still hold
	quiet    int             // intervals since anything was shown
}

type waitKey struct{}

// poll runs the body of a range loop at once and then at each interval, inside one wait (see waitFor).
// The loop ends by itself only if ctx is done.
func (a *app) poll(ctx context.Context, what, group string, interval time.Duration) iter.Seq2[context.Context, *wait] {
	return func(yield func(context.Context, *wait) bool) {
		ctx, w := a.waitFor(ctx, what, group)
		defer w.end()
		for range uptime.NowAndEvery(ctx, interval) {
			if !yield(ctx, w) {
				return
			}
		}
	}
}

// waitFor starts to report that the command waits for what, a phrase such as "the failback
// of db". The group may be empty. Calls made with the returned context belong to this wait
// and start none of their own. The caller must call end.
func (a *app) waitFor(ctx context.Context, what, group string) (context.Context, *wait) {
	w := &wait{app: a, what: what, group: group, began: time.Now()}
	watch, cancel := context.WithCancel(ctx)
	w.cancel = cancel
	if a.showsWaits() {
		w.watcher.Go(func() { w.watch(watch) })
	}
	return context.WithValue(ctx, waitKey{}, w), w
}

// showsWaits is false if a program may be reading standard error as one JSON document.
func (a *app) showsWaits() bool {
	_, ok := terminalOf(a.err)
	return !a.json || ok
}

// report sets the progress that is shown next, in place of what the group's status says.
func (w *wait) report(format string, v ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.progress = fmt.Sprintf(format, v...)
}

// print writes a line of the command's own between two reports.
func (w *wait) print(line string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	fmt.Fprintln(w.app.err, line)
}

// end stops the reports. Nothing is written after it has returned.
func (w *wait) end() {
	w.cancel()
	w.watcher.Wait()
}

func (w *wait) watch(ctx context.Context) {
	for range uptime.Every(ctx, cmp.Or(w.app.waitInterval, waitInterval)) { // a short wait stays quiet
		activity, obstacles := w.look(ctx)
		if ctx.Err() == nil {
			w.show(w.app.err, activity, obstacles)
		}
	}
}

// look asks the node what the group is doing and what is wrong.
func (w *wait) look(ctx context.Context) (activity string, obstacles []string) {
	ctx, cancel := context.WithTimeout(ctx, causeWithin)
	defer cancel()
	c, err := w.app.connect()
	if err != nil {
		return "", nil // the command's own call reports this
	}
	defer c.Close()
	st, err := c.GetStatus(ctx, &adminv1.GetStatusRequest{})
	if err != nil {
		return "", []string{"cannot get the status from redoubtd: " + errtext.Describe(err)}
	}
	escapeLineBreaks(st)
	ofNode := map[string]bool{}
	for _, r := range st.GetNode().GetHealth().GetReasons() {
		if r.ReportedBy != "" { // It concerns another daemon, and no group.
			continue
		}
		ofNode[worry(r)] = true
		obstacles = append(obstacles, st.GetNode().GetName()+": "+worry(r))
	}
	for _, g := range st.Groups {
		if g.Id != w.group {
			continue
		}
		if activity == "" {
			activity = groupActivity(g)
			if left := w.estimate.left(workOf(g), time.Now()); left > 0 {
				activity += "; about " + span(left) + " left"
			}
		}
		for _, r := range g.GetHealth().GetReasons() {
			if !ofNode[worry(r)] && r.Code != health.Job.Code { // the job is the activity
				obstacles = append(obstacles, g.Id+": "+worry(r))
			}
		}
	}
	return activity, obstacles
}

// show writes the progress if it has changed, and the obstacles that are new.
func (w *wait) show(out io.Writer, activity string, obstacles []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var news strings.Builder
	holding := map[string]bool{}
	for _, o := range obstacles {
		// An obstacle in which only a figure has changed, such as the lag, is not new.
		key := strings.Map(withoutDigits, o)
		if !w.shown[key] && !holding[key] {
			fmt.Fprintf(&news, "  %s\n", o)
		}
		holding[key] = true
	}
	line := cmp.Or(w.progress, activity)
	changed := w.shown == nil || line != w.line || news.Len() > 0
	if w.quiet++; changed || w.quiet >= waitReminder {
		head := fmt.Sprintf("waiting for %s (%s)", w.what, time.Since(w.began).Round(time.Second))
		if line != "" {
			head += ": " + line
		}
		fmt.Fprintf(out, "%s\n%s", head, &news)
		w.quiet = 0
	}
	w.line, w.shown = line, holding
}

func withoutDigits(r rune) rune {
	if r >= '0' && r <= '9' {
		return -1
	}
	return r
}

// groupActivity describes the long-running work of a group, or returns "" if there is none.
func groupActivity(g *adminv1.Group) string {
	var parts []string
	if j := g.GetJob(); j != nil {
		parts = append(parts, jobLine(j))
	}
	if r := g.GetReverse(); r != nil && !r.InSync {
		parts = append(parts, "copied to "+r.Peer+": "+copiedBack(r))
		if note := proofNote(r); note != "" {
			parts = append(parts, note)
		}
	}
	if c := g.GetCopy(); c != nil && !c.Complete && c.TotalBytes > 0 {
		parts = append(parts, "copied: "+bytesOf(c.DoneBytes, c.TotalBytes))
	}
	if v := g.GetVerify(); v.GetRunning() {
		parts = append(parts, "verified: "+bytesOf(v.DoneBlocks*verifyBlock, v.AllBlocks*verifyBlock))
	}
	return strings.Join(parts, "; ")
}

// copiedBack says how much reverse replication has copied. The total is unknown until the disks are compared.
func copiedBack(r *adminv1.Reverse) string {
	if r.GetProof().GetStep() == states.ProofDifferences {
		return iec(r.BytesCopied) + " so far"
	}
	return bytesOf(r.BytesCopied, r.BytesToCopy)
}

func bytesOf(done, total uint64) string {
	return fmt.Sprintf("%s of %s (%s)", iec(done), iec(total), percent(done, total))
}

// waitForAnswer reports a single call, unless it is part of a longer wait. The returned
// function ends the report.
func (a *app) waitForAnswer(ctx context.Context, request any) (end func()) {
	if ctx.Value(waitKey{}) != nil {
		return func() {}
	}
	group := ""
	if r, ok := request.(interface{ GetGroup() string }); ok {
		group = r.GetGroup()
	}
	_, w := a.waitFor(ctx, fmt.Sprintf("the answer to %q", strings.TrimSpace(a.command+" "+group)), group)
	return w.end
}
