package alert

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt/admin"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/complaint"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/site/health"
)

// A Cluster is the store of a whole site. *cluster.Node is one.
type Cluster interface {
	Store
	IsLeader() bool
}

// notifyingKinds are the kinds of events whose failures are announced.
var notifyingKinds = []string{events.KindJob, events.KindPlan, events.KindCheck}

// codedKinds are the kinds of events that are announced if they have a code of codeLevels. Protected
// hosts cannot record any of these kinds.
var codedKinds = []string{events.KindRequest, events.KindLock, events.KindDetection, events.KindArchive}

var codeLevels = map[string]string{
	events.CodeDeletionPending:   admin.HealthCritical,
	events.CodeRequestPending:    admin.HealthWarning,
	events.CodeLinkCreated:       admin.HealthWarning,
	events.CodeLockViolated:      admin.HealthCritical,
	events.CodeLockRecordLost:    admin.HealthWarning,
	events.CodeCommandRefused:    admin.HealthWarning, // A change of leader can cause one.
	events.CodeProtectionReduced: admin.HealthWarning,
}

// RunSite follows the event log and delivers the site's alerts whenever this node is the leader,
// until ctx is done. It changes nothing while the site has no channel.
func RunSite(ctx context.Context, o Options, node Cluster) {
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { (&sender{o: o, store: node, active: node.IsLeader}).run(ctx) })

	var (
		seenEvent, seenSettings uint64
		tidied                  uint64 // the revision of the documents
		next                    time.Time
		warnings                complaint.Causes
		heartbeat               heartbeatSchedule
	)
	for range uptime.NowAndAligned(ctx, tick) {
		c := node.Catalog()
		version := c.Document(settingsTable.Kind, single).Version
		if version == 0 || !node.IsLeader() {
			next = time.Time{}
			continue
		}
		if revision := c.DocumentRevision(); revision != tidied {
			if err := keepTidy(ctx, node, o.Transport.Keys); err == nil {
				tidied = revision
			} else if ctx.Err() == nil {
				warnings.Warn(o.Logger, time.Now(), "tidy", "cannot update the stored alert channels; will retry", "err", err)
			}
		}
		beat := heartbeat.due(c, o.HealthRounds)
		unchanged := version == seenSettings && events.Head(c).Seq == seenEvent
		if unchanged && !beat && time.Now().Before(next) {
			continue
		}
		seenSettings, seenEvent = version, events.Head(c).Seq
		wait, err := follow(ctx, node)
		if beat && wait > 0 { // The log was read to its end without an error.
			if err = queueHeartbeats(ctx, node); err == nil {
				heartbeat.next = time.Now().Add(heartbeatInterval)
			}
		}
		if next = time.Now().Add(wait); err != nil && ctx.Err() == nil && node.IsLeader() {
			warnings.Warn(o.Logger, time.Now(), "follow", "cannot turn events into alerts; will retry", "err", err)
		}
	}
}

// keepTidy commits the result of tidy. It asks the local catalog first, because Amend is a round trip to the other nodes.
func keepTidy(ctx context.Context, store Store, keys Keys) error {
	if docs, err := tidy(store.Catalog(), keys); len(docs) == 0 {
		return err
	}
	return amend(ctx, store, func(c *catalog.Catalog) ([]catalog.Document, error) { return tidy(c, keys) })
}

// follow reads new events and queues the messages that are due. It returns how long there is
// nothing more to do, unless an event arrives.
func follow(ctx context.Context, store Store) (wait time.Duration, err error) {
	err = amend(ctx, store, func(c *catalog.Catalog) ([]catalog.Document, error) {
		t, err := loadTracker(c, time.Now())
		if wait = time.Hour; err != nil || len(t.settings.Channels) == 0 {
			return nil, err
		}
		if wait = 0; !t.readLog() { // The events that follow may end these incidents, or join them.
			return t.changes(nil)
		}
		docs, err := t.finish()
		wait = t.wait()
		return docs, err
	})
	if err != nil {
		return 0, err
	}
	return wait, nil
}

// readLog observes the next events, and reports whether they were the last.
func (t *tracker) readLog() (caughtUp bool) {
	head := events.Head(t.catalog).Seq
	if t.progressDoc.Version == 0 || t.progress.Cursor > head { // The first channel does not get the past.
		t.progress.Cursor = head
	}
	if t.progress.Cursor < head {
		r := events.Read(t.catalog, events.Query{After: t.progress.Cursor, Kinds: slices.Concat([]string{events.KindHealth, events.KindProduction}, notifyingKinds, codedKinds), Limit: eventsPerCommit})
		for _, e := range r.Events {
			t.observeEvent(e)
		}
		if t.progress.Cursor = r.Cursor; r.More {
			return false
		}
	}
	// The recorded health supplies what the events do not: problems that are older than the first
	// channel, the level of each reason, and the effect of events that were trimmed or damaged.
	conditions, err := events.Unhealthy(t.catalog)
	if err == nil && events.Head(t.catalog).Seq <= t.progress.Cursor {
		t.observeConditions(conditions)
	}
	return true // A condition that cannot be decoded is itself a health problem, and must not stop alerts.
}

func (t *tracker) observeEvent(e events.Event) {
	if e.Kind == events.KindHealth {
		var reasons []events.Reason
		for i, code := range e.Codes {
			reasons = append(reasons, events.Reason{Level: admin.HealthWarning, Code: code})
			if worst := &reasons[0]; i == 0 {
				worst.Level, worst.Text, worst.Hint = e.New, strings.ReplaceAll(e.Text, "\n", "; "), e.Hint
			}
		}
		if e.New == events.Normal {
			reasons = nil
		}
		t.observe(subject{e.Object, e.Object, e.ID}, e.Time, problemOf(reasons))
		// Some other objects, such as channels, are also recorded as removed when they recover.
		kind, _, _ := strings.Cut(e.Object, "/")
		if in := t.incidents[e.Object]; in != nil && e.Action == events.ActionRemove {
			in.EndText = "the problem is no longer reported"
			if slices.Contains([]string{"group", "node", "relay"}, kind) {
				in.EndText = "the " + kind + " was removed"
			}
		}
		return
	}
	if e.Kind == events.KindJob && e.Outcome != events.Failed {
		t.observeMove(e)
		return
	}
	if e.Kind == events.KindProduction {
		t.observeTakeover(e)
		return
	}
	if slices.Contains(codedKinds, e.Kind) {
		t.observeCoded(e)
		return
	}
	in := t.incidents[e.Object]
	if announced := e.Kind == events.KindCheck && in != nil && in.announcedCheck(); e.Outcome != events.Failed || announced {
		return
	}
	text := fmt.Sprintf("the %s %s failed", e.Kind, e.Action)
	if e.Kind != events.KindCheck {
		text = "the " + events.JobName(e.Action) + " failed"
	}
	if e.Text != "" {
		text += ": " + events.Name(e.Text)
	}
	s := subject{key: fmt.Sprint("event ", e.Seq), object: e.Object}
	t.observe(s, e.Time, *critical(e.Kind+"-failed", text, oneLine(cmp.Or(e.Hint, "for details, run redoubt events"), maxHint)))
	// It waits for the hold time like an incident, to share a message with the changes of health that it causes.
	t.incidents[s.key].Once = true
}

// observeCoded announces an event once, even if its cause ends at once. Repetitions that arrive
// before the announcement share it, except that each request has its own.
func (t *tracker) observeCoded(e events.Event) {
	if len(e.Codes) == 0 || codeLevels[e.Codes[0]] == "" {
		return
	}
	r := events.Reason{Text: events.Name(e.Text), Hint: e.Hint}
	r.Level, r.Code = codeLevels[e.Codes[0]], e.Codes[0]
	s := subject{key: clip(strings.Join([]string{"event", e.Kind, r.Code, e.ID, e.Object}, " "), maxKey), object: e.Object}
	t.observe(s, e.Time, problemOf([]events.Reason{r}))
	t.incidents[s.key].Once = true
}

// announcedCheck reports whether people already know that the object's checks fail.
func (in *incident) announcedCheck() bool {
	return in.firing() && in.News == nil && slices.ContainsFunc(in.Problem.Codes, func(code string) bool { return code == health.CheckFailed.Code || code == health.CheckNotRun.Code })
}

func (t *tracker) observeConditions(conditions []*events.Condition) {
	unhealthy := map[string]bool{}
	for _, c := range conditions {
		unhealthy[clip(c.Object, maxKey)] = true
		at := t.now
		if t.progressDoc.Version == 0 {
			at = c.Since
		}
		t.observe(subject{c.Object, c.Object, c.ID}, at, problemOf(c.Reasons))
	}
	for key, in := range t.incidents {
		if !unhealthy[key] && !in.Once {
			t.observe(subject{key: key}, t.now, problem{})
		}
	}
}
