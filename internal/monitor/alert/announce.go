package alert

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt/admin"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/internal/site/health/reporting"
)

// A change is due when it has lasted for the hold time. It then waits for the changes that are
// about to become due, so that one cause gives one message.
//
// A large outage can take much longer than that to spread, and to end. So once a message has
// reported a storm, further incidents with the same symptom wait until the storm stops growing, and
// so do the ends. A new symptom never waits for a storm.
const (
	// maxGrouping is the longest that a due change waits for others, outside a storm. It is also
	// how long a storm must not grow to count as complete.
	maxGrouping = 2 * time.Minute
	// From stormSize changes on, they also wait until none has been added for stormPause, even if
	// the hold time is shorter.
	stormSize  = 10
	stormPause = 20 * time.Second
	// stormGrouping is the longest that a due change waits for the rest of its storm.
	stormGrouping = 30 * time.Minute
)

// A host counts as lost after hostLostAfter without contact, so that time is part of its hold time.
// Once due, its message does not wait for other changes.
const hostLostAfter = reporting.SilenceLimit

// isUrgent reports whether the incident has news that must not wait. A suspected ransomware attack
// ignores the hold time: it never flaps, and every second costs files.
func (in *incident) isUrgent() bool {
	return in.News != nil && in.turnsCritical(in.Problem, health.MassEncryption.Code)
}

// A batch collects the changes that share a message.
type batch struct {
	due            []string // keys of incidents
	oldest, newest time.Time
	growing        bool // Another change will soon be due.
	urgent         bool
}

func (b *batch) add(key string, since time.Time) {
	if len(b.due) == 0 || since.Before(b.oldest) {
		b.oldest = since
	}
	if since.After(b.newest) {
		b.newest = since
	}
	b.due = append(b.due, key)
}

// ready reports whether to announce b: it has not grown for pause, or has been due for limit.
func (t *tracker) ready(b *batch, pause, limit time.Duration) bool {
	if len(b.due) == 0 {
		return false
	}
	return b.urgent || t.reached(b.oldest.Add(t.settings.Hold+limit)) || !b.growing && t.reached(b.newest.Add(pause))
}

// reached reports whether the time has come. If not, it plans the next look for then at the latest.
func (t *tracker) reached(at time.Time) bool {
	if at.After(t.now) {
		t.lookAgain(at)
		return false
	}
	return true
}

func (t *tracker) lookAgain(at time.Time) {
	if t.next.IsZero() || at.Before(t.next) {
		t.next = at
	}
}

// announce returns the messages that are due, and updates the incidents as if they were sent.
func (t *tracker) announce() (out []*message) {
	t.next = time.Time{}
	maps.DeleteFunc(t.progress.Storms, func(_ string, at time.Time) bool { return t.now.Sub(at).Abs() > stormGrouping })
	if at := t.nextReminder(); !at.IsZero() && t.reached(at) { // It comes first, because it is not queued behind other alerts.
		out = append(out, t.remind())
	}
	if keys := t.dueMoves(); len(keys) > 0 {
		out = append(out, t.announceStarts(keys))
	}
	started, joined, ended := t.sortChanges()
	var pause time.Duration
	if len(started.due) >= stormSize {
		pause = stormPause
	}
	stormComplete := t.settings.Hold + maxGrouping
	if t.ready(&started, pause, maxGrouping) {
		out = append(out, t.announceStarts(slices.Concat(started.due, joined.due)))
	} else if t.ready(&joined, stormComplete, stormGrouping) {
		out = append(out, t.announceStarts(joined.due))
	}

	announced, firing := 0, false
	for _, in := range t.incidents {
		if in.Announced != "" {
			announced, firing = announced+1, firing || in.firing()
		}
	}
	pause, limit := 0, maxGrouping
	if announced >= stormSize {
		if limit = stormGrouping; firing {
			pause = stormComplete
		}
	}
	if t.ready(&ended, pause, limit) {
		out = append(out, t.announceEnds(ended.due))
	}
	if len(out) > 0 { // Some changes may not have fitted, and the next reminder has moved.
		t.lookAgain(t.now)
	}
	return out
}

// sortChanges returns the new problems, those that belong to a known storm, and the ends. It
// forgets problems that were too short.
func (t *tracker) sortChanges() (started, joined, ended batch) {
	hold := t.settings.Hold
	for _, key := range slices.Sorted(maps.Keys(t.incidents)) {
		in := t.incidents[key]
		if in.Move {
			continue
		}
		if n := in.News; n != nil && !n.Present && !t.isDue(n) && t.reached(n.Changed.Add(hold)) {
			in.News = nil
		}
		starts := &started
		if in.News != nil && t.inStorm(in) {
			starts = &joined
		}
		switch n := in.News; {
		case in.isUrgent(), t.isDue(n) && in.turnsCritical(in.Problem, health.HostLost.Code):
			starts.add(key, n.First)
			started.urgent = started.urgent || starts == &started // The rest of a storm still waits.
		case t.isDue(n):
			starts.add(key, n.First)
		case n != nil && n.Present:
			starts.growing = true
			t.lookAgain(t.now.Add(hold - n.lasted(t.now)))
		case n == nil && in.Announced == "":
			delete(t.incidents, key)
		case in.Announced == "" || in.Ended.IsZero():
		case t.reached(in.Ended.Add(hold)):
			ended.add(key, in.Ended)
		default:
			ended.growing = true
		}
	}
	return started, joined, ended
}

// symptoms returns the codes that give the problem its level, together with that level.
func (p problem) symptoms() (out []string) {
	codes := p.Codes
	if len(p.Critical) > 0 {
		codes = p.Critical
	}
	for _, code := range codes {
		out = append(out, p.Level+" "+code)
	}
	return out
}

// inStorm reports whether people have just been told of many incidents like this one. Every
// Critical code must be known to them, but only one code of a Warning.
func (t *tracker) inStorm(in *incident) bool {
	// One host with many groups is already a storm, and must not delay the loss of another for long.
	if in.turnsCritical(in.Problem, health.HostLost.Code) && t.reached(t.progress.Storms[admin.HealthCritical+" "+health.HostLost.Code].Add(time.Minute)) {
		return false
	}
	symptoms, known := in.Problem.symptoms(), 0
	for _, s := range symptoms {
		if _, ok := t.progress.Storms[s]; ok {
			known++
		}
	}
	return known > 0 && (known == len(symptoms) || in.Problem.Level != admin.HealthCritical)
}

func (t *tracker) announceStarts(keys []string) *message {
	var items []item
	counts := map[string]int{}
	for _, key := range keys[:min(len(keys), maxItems)] {
		in := t.incidents[key]
		it := in.item()
		if in.Move {
			it.Text += t.whereProductionIs(in.Object)
		}
		if in.Announced != "" {
			it.NewCodes = in.newCodes(in.Problem)
			if containsAll(in.AnnouncedCodes, in.Problem.Critical) { // Only Warnings are new.
				it.Audience = admin.HealthWarning
			}
		}
		if in.Announced != admin.HealthCritical {
			in.Announced = in.Problem.Level
		}
		in.News, in.AnnouncedAt = nil, t.now
		in.AnnouncedCodes, in.KnownCodes = union(in.AnnouncedCodes, in.Problem.Critical), union(in.KnownCodes, in.Problem.Codes)
		items = append(items, it)
		for _, s := range in.Problem.symptoms() {
			counts[s]++
		}
		if in.Once {
			delete(t.incidents, key)
		}
	}
	if t.progress.Storms == nil {
		t.progress.Storms = map[string]time.Time{}
	}
	for s, n := range counts {
		if n >= stormSize {
			t.progress.Storms[s] = t.now
		}
	}
	return messageAbout(typeFiring, t.now, items)
}

func (t *tracker) announceEnds(keys []string) *message {
	var items []item
	for _, key := range keys[:min(len(keys), maxItems)] {
		in := t.incidents[key]
		it := in.item()
		it.Level = in.Announced // The end goes to every channel that was told of the start.
		it.Codes, it.Text, it.Hint = union(in.KnownCodes, it.Codes), cmp.Or(in.EndText, "its health is Normal again")+t.whereProductionIs(in.Object), ""
		items = append(items, it)
		delete(t.incidents, key)
	}
	if len(items) >= stormSize { // People now believe that the storm is over, so its return is news.
		t.progress.Storms = nil
	}
	return messageAbout(typeResolved, t.now, items)
}

func (in *incident) firing() bool { return in.Announced != "" && in.Ended.IsZero() }

// nextReminder returns the zero time if no reminder is planned. All incidents share one.
func (t *tracker) nextReminder() (oldest time.Time) {
	for _, in := range t.incidents {
		if in.firing() && (oldest.IsZero() || in.AnnouncedAt.Before(oldest)) {
			oldest = in.AnnouncedAt
		}
	}
	if oldest.IsZero() || t.settings.Repeat == 0 {
		return time.Time{}
	}
	if t.progress.Reminded.After(oldest) {
		oldest = t.progress.Reminded
	}
	return oldest.Add(t.settings.Repeat)
}

func (t *tracker) remind() *message {
	var items []item
	for _, in := range t.incidents {
		if it := in.item(); in.firing() {
			if in.Announced != admin.HealthCritical { // An escalation that is still on hold must not page.
				it.Level = in.Announced
			}
			items = append(items, it)
		}
	}
	slices.SortFunc(items, compareItems)
	t.progress.Reminded = t.now
	return messageAbout(typeReminder, t.now, items[:min(len(items), maxItems)])
}

// wait returns how long the tracker has nothing to do after announce, unless something happens.
func (t *tracker) wait() time.Duration {
	if t.next.IsZero() {
		return time.Hour
	}
	return min(t.next.Sub(t.now), time.Hour)
}
