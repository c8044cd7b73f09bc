package alert

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// A move of production cannot flap, so it is not held. To give a recovery plan one message, it waits
// until no other move has followed for movePause, and for maxMoveDelay at most.
const (
	movePause    = 10 * time.Second
	maxMoveDelay = time.Minute
)

// moves lists the events of jobs that are announced although they are not failures. A move is Critical
// if it can leave writes behind.
var moves = []struct {
	action, outcome, level, code, text string
}{
	{catalog.JobUnplanned.String(), events.OK, admin.HealthCritical, "unplanned-failover", "an unplanned failover finished"},
	{catalog.JobChange.String(), events.OK, admin.HealthCritical, "failover-changed", "the failover was changed to another recovery point"},
	{catalog.JobCancel.String(), events.OK, admin.HealthCritical, "failover-cancelled", "the failover was cancelled"},
	{catalog.JobPlanned.String(), events.OK, admin.HealthWarning, "planned-failover", "a planned failover finished"},
	{catalog.JobFailback.String(), events.OK, admin.HealthWarning, "failback", "a failback finished"},
	{catalog.JobPlanned.String(), events.Cancelled, admin.HealthWarning, "job-cancelled", "a planned failover was cancelled before it finished"},
	{catalog.JobFailback.String(), events.Cancelled, admin.HealthWarning, "job-cancelled", "a failback was cancelled before it finished"},
	{events.ActionRollback, events.Started, admin.HealthCritical, "rollback-started", "a rollback began"},
	{events.ActionRollback, events.OK, admin.HealthWarning, "rollback", "a rollback finished"},
	{events.ActionRollback, events.Cancelled, admin.HealthWarning, "job-cancelled", "a rollback was cancelled before it finished"},
}

func (t *tracker) observeMove(e events.Event) {
	for _, m := range moves {
		if m.action != e.Action || m.outcome != e.Outcome {
			continue
		}
		r := events.Reason{Level: m.level, Code: m.code, Text: m.text, Hint: "for details, run redoubt job show " + e.ID}
		if e.Person != "" {
			r.Text += " (requested by " + events.Name(e.Person) + ")"
		}
		if e.Text != "" {
			r.Text += ": " + e.Text
		}
		in := t.addMove(e, r)
		if m.outcome == events.OK { // Everyone needs to know where production is.
			in.Audience = admin.HealthCritical
		}
	}
}

// observeTakeover announces that a standby has taken over. A move between running nodes loses nothing,
// and is not announced.
func (t *tracker) observeTakeover(e events.Event) {
	if slices.Contains(e.Codes, events.CodeTakenOver) {
		t.addMove(e, events.Reason{Level: admin.HealthCritical, Code: events.CodeTakenOver, Text: e.Text, Hint: e.Hint})
	}
}

func (t *tracker) addMove(e events.Event, r events.Reason) *incident {
	s := subject{key: fmt.Sprint("event ", e.Seq), object: e.Object}
	t.observe(s, e.Time, problemOf([]events.Reason{r}))
	in := t.incidents[s.key]
	in.Once, in.Move = true, true
	return in
}

// dueMoves returns the keys of the moves to announce now.
func (t *tracker) dueMoves() []string {
	var b batch
	for key, in := range t.incidents {
		if in.Move && in.News != nil {
			b.add(key, in.News.First)
		}
	}
	if len(b.due) > 0 && (t.reached(b.newest.Add(min(movePause, t.settings.Hold))) || t.reached(b.oldest.Add(maxMoveDelay))) {
		return b.due
	}
	return nil
}

// whereProductionIs returns a clause to append to a text about a group, or "" for another object.
func (t *tracker) whereProductionIs(object string) string {
	name, isGroup := strings.CutPrefix(object, "group/")
	g, exists := t.catalog.Group(redoubt.GroupID(name))
	if !isGroup || !exists {
		return ""
	}
	if node, ok := states.Writer(g.Writer).Node(); ok {
		return "; the production disks are at the secondary site, on node " + node
	}
	return "; the production disks are on host " + g.Source
}
