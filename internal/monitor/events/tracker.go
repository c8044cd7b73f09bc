package events

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/document"
)

// holdTime is how long a health change must last before it is recorded.
const holdTime = 5 * time.Second

// objectAllowance limits the events of an object whose health flaps.
var objectAllowance = allowance{burst: 40, every: 10 * time.Minute}

// An Observation is the present health of an object.
type Observation struct {
	Reasons []Reason // the worst first; none if it is Normal
	Host    string   // the protected host that the object belongs to, if any
	// Incomplete says that reasons may be missing, as just after a restart. Only a worse level is
	// then recorded.
	Incomplete bool
}

// An Activity is a job, run, check or verification that the catalog holds.
type Activity struct {
	Key   string // identifies it among those of its object
	Host  string // the host that can cause it at will, if any
	Event Event  // describes its present state, which is New
	Start *Event // describes its start, if that is known
}

// seenTable holds, for each object, the recorded state of its activities by key.
var seenTable = document.Versioned[map[string]string](catalog.LogPrefix + "events-seen")

// A Tracker runs on the leader, and records how the site differs from what the log last said. It
// commits that state with the events, so a new leader with a new Tracker loses and repeats nothing.
type Tracker struct {
	cluster Cluster
	node    string
	differs map[string]time.Time // since when an object's health has differed from the record
	full    map[string]time.Time // the allowances of objects and hosts
}

// NewTracker returns a Tracker for one term of a leader.
func NewTracker(c Cluster, node string) *Tracker {
	return &Tracker{cluster: c, node: node, full: map[string]time.Time{}}
}

func levelOf(reasons []Reason) string {
	if len(reasons) == 0 {
		return Normal
	}
	return reasons[0].Level
}

func worse(a, b string) bool { return a != b && (a == Critical || b == Normal) }

// sameHealth reports whether the same codes have the same levels.
func sameHealth(was *Condition, now []Reason) bool {
	levels := func(reasons []Reason) map[Reason]bool {
		set := map[Reason]bool{}
		for _, r := range reasons[:min(len(reasons), maxCodes)] {
			set[Reason{Level: r.Level, Code: r.Code}] = true
		}
		return set
	}
	return maps.Equal(levels(was.Reasons), levels(now))
}

// recorded returns an object's condition and its document. A damaged one counts as Normal, and is
// replaced at the next change.
func recorded(c *catalog.Catalog, object string) (*Condition, catalog.Document) {
	d := c.Document(conditionTable.Kind, object)
	if was, _ := conditionTable.Decode(d); was != nil {
		return was, d
	}
	return &Condition{Object: object, Level: Normal}, d
}

// admit charges an event to an object and its host. It refuses if either has no allowance left,
// unless the event is urgent.
func (t *Tracker) admit(now time.Time, object, host string, urgent bool) bool {
	hostKey := "allowance/" + host
	if !urgent && (objectAllowance.left(t.full[object], now) == 0 || hostAllowance.left(t.full[hostKey], now) == 0) {
		return false
	}
	t.full[object] = objectAllowance.spend(t.full[object], now, 1)
	if host != "" {
		t.full[hostKey] = hostAllowance.spend(t.full[hostKey], now, 1)
	}
	return true
}

// Health records the changes in a view of all objects. An object that is not in it was deleted.
// A worse level is never held back by flapping; other changes wait until there is allowance.
func (t *Tracker) Health(ctx context.Context, now time.Time, view map[string]Observation) error {
	objects := slices.Collect(maps.Keys(view))
	for _, d := range t.cluster.Catalog().Documents(conditionTable.Kind) {
		objects = append(objects, d.Name)
	}
	slices.Sort(objects)
	maps.DeleteFunc(t.full, func(_ string, full time.Time) bool { return full.Before(now) })
	var due []string
	differs := map[string]time.Time{}
	for _, object := range slices.Compact(objects) {
		o := view[object]
		was, _ := recorded(t.cluster.Catalog(), object)
		urgent := worse(levelOf(o.Reasons), was.Level)
		if sameHealth(was, o.Reasons) || o.Incomplete && !urgent {
			continue
		}
		since, ok := t.differs[object]
		if !ok {
			since = now
		}
		if now.Sub(since) >= holdTime && t.admit(now, object, o.Host, urgent) {
			due = append(due, object)
		} else {
			differs[object] = since
		}
	}
	t.differs = differs
	for batch := range slices.Chunk(due, MaxBatch) {
		if err := t.cluster.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) { return t.changeHealth(c, now, batch, view) }); err != nil {
			return err
		}
	}
	return nil
}

func (t *Tracker) changeHealth(c *catalog.Catalog, now time.Time, objects []string, view map[string]Observation) (docs []catalog.Document, err error) {
	log := load(c)
	var list []Event
	for _, object := range objects {
		o, exists := view[object]
		was, d := recorded(c, object)
		if sameHealth(was, o.Reasons) {
			continue
		}
		is := Condition{Object: object, Level: levelOf(o.Reasons), ID: was.ID, Since: was.Since}
		if was.Level == Normal {
			is.ID, is.Since = strconv.FormatUint(log.end().Seq+uint64(len(list))+1, 10), now.UTC()
		}
		var texts, hints []string
		for _, r := range o.Reasons[:min(len(o.Reasons), maxCodes)] {
			r.Text, r.Hint = clip(r.Text, 512), clip(r.Hint, 1024)
			is.Reasons, texts = append(is.Reasons, r), append(texts, strings.ReplaceAll(r.Text, "\n", "; "))
			if r.Hint != "" && !slices.Contains(hints, r.Hint) {
				hints = append(hints, r.Hint)
			}
		}
		e := Event{Time: now, Node: t.node, Kind: KindHealth, Action: ActionChange, Object: object, ID: is.ID, Old: was.Level, New: is.Level,
			Codes: is.Codes(), Text: strings.Join(texts, "\n"), Hint: strings.Join(hints, "\n")}
		if !exists {
			e.Action, e.Text = ActionRemove, "it no longer exists"
		}
		if d.Body = nil; is.Level != Normal {
			if d.Body, err = conditionTable.Encode(&is); err != nil {
				return nil, err
			}
		}
		list, docs = append(list, e), append(docs, d)
	}
	pages, err := log.append(list, siteBound)
	return append(docs, pages...), err
}

// Activities records what has started or changed state. all holds the activities of every object.
func (t *Tracker) Activities(ctx context.Context, now time.Time, all map[string][]Activity) error {
	objects := slices.Collect(maps.Keys(all))
	for _, d := range t.cluster.Catalog().Documents(seenTable.Kind) {
		objects = append(objects, d.Name)
	}
	slices.Sort(objects)
	// A plan can change the jobs of all groups at once, so objects share a Raft command.
	var batches [][]string
	room := 0
	for _, object := range slices.Compact(objects) {
		list, docs := t.compare(t.cluster.Catalog(), now, object, all[object], false)
		size := max(len(list), len(docs))
		if size == 0 {
			continue
		}
		if size > room {
			batches, room = append(batches, nil), MaxBatch
		}
		batches[len(batches)-1], room = append(batches[len(batches)-1], object), room-size
	}
	for _, batch := range batches {
		if err := t.cluster.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) { return t.changeActivities(c, now, batch, all) }); err != nil {
			return err
		}
	}
	return nil
}

func (t *Tracker) changeActivities(c *catalog.Catalog, now time.Time, objects []string, all map[string][]Activity) (docs []catalog.Document, _ error) {
	var list []Event
	for _, object := range objects {
		added, changed := t.compare(c, now, object, all[object], true)
		list, docs = append(list, added...), append(docs, changed...)
	}
	pages, err := Append(c, list)
	return append(docs, pages...), err
}

// compare returns an object's new events and its changed record. It spends allowance only if asked
// to. What exceeds a batch or the allowance is left for a later call.
func (t *Tracker) compare(c *catalog.Catalog, now time.Time, object string, activities []Activity, spend bool) (list []Event, docs []catalog.Document) {
	d := c.Document(seenTable.Kind, object)
	var was map[string]string
	if v, _ := seenTable.Decode(d); v != nil { // If it is damaged, a repeated event is better than none.
		was = *v
	}
	is := map[string]string{}
	for _, a := range activities {
		old, known := was[a.Key]
		if known {
			is[a.Key] = old
		}
		if known && old == a.Event.New || len(list) > MaxBatch-2 {
			continue
		}
		if key := "activities/" + object; a.Host != "" && (objectAllowance.left(t.full[key], now) == 0 || spend && !t.admit(now, key, a.Host, false)) {
			continue
		}
		if !known && a.Start != nil {
			list, old = append(list, *a.Start), a.Start.New
		}
		if e := a.Event; known || a.Start == nil || old != e.New {
			e.Old = old
			list = append(list, e)
		}
		is[a.Key] = a.Event.New
	}
	if maps.Equal(is, was) {
		return nil, nil
	}
	if d.Body = nil; len(is) > 0 {
		d.Body, _ = seenTable.Encode(&is) // A map of strings can always be encoded.
	}
	return list, []catalog.Document{d}
}
