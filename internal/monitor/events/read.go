package events

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

const (
	// MaxLimit is the most events that one Read returns.
	MaxLimit = 1000
	// maxResultBytes keeps a result well within the size of an RPC message.
	maxResultBytes = 4 << 20
	// maxScan is the most pages that one Read decodes. It bounds the time of a call.
	maxScan = 128
)

// A Query selects events. Its zero value selects the oldest MaxLimit.
type Query struct {
	After, Before uint64 // sequence numbers, both exclusive; 0 is no limit
	Backward      bool   // return the newest first
	Limit         int    // 0 or too large: MaxLimit

	Since, Until time.Time // Since is inclusive and Until exclusive; zero is no limit
	Kinds        []string  // any of them; empty: all
	Object       string    // TYPE/NAME, or NAME of any type
	Person       string    // ROLE/NAME, NAME of any role, or a local user as Sentence names them; includes their runs of plans
	Outcome      string
}

// A Result is a part of the events that match a query.
type Result struct {
	Events []Event
	// More says that the search is unfinished, even if Events is short or empty. Continue it with
	// Cursor as After, or as Before if it runs backward. After a finished forward search, Cursor is
	// the place from which to follow the log.
	More   bool
	Cursor uint64

	First   uint64 // the oldest event that the log still has; 0 if it is empty
	Head    Anchor
	Damaged []string // one message for each page that was skipped because it cannot be read
}

// Read searches this node's copy of the log.
func Read(c *catalog.Catalog, q Query) Result { return load(c).read(q) }

// All yields every event that matches, regardless of q.Limit. It skips damaged pages.
func All(c *catalog.Catalog, q Query) iter.Seq[Event] { return load(c).all(q) }

func (s stored) all(q Query) iter.Seq[Event] {
	return func(yield func(Event) bool) {
		q := q
		for q.Limit = 0; ; {
			r := s.read(q)
			for _, e := range r.Events {
				if !yield(e) {
					return
				}
			}
			switch {
			case !r.More:
				return
			case q.Backward:
				q.Before = r.Cursor
			default:
				q.After = r.Cursor
			}
		}
	}
}

func (s stored) read(q Query) Result {
	if q.Limit <= 0 || q.Limit > MaxLimit {
		q.Limit = MaxLimit
	}
	r := Result{Head: s.end()}
	order := slices.All(s.pages)
	if q.Backward {
		order = slices.Backward(s.pages)
	}
	if len(s.pages) > 0 {
		p, _ := parsePage(s.pages[0].Body) // The loop reports a damaged page.
		r.First = p.first
	}
	var c codec
	var list []Event
	keys, scanned, size := q.searchKeys(), 0, 0
	for _, d := range order {
		p, err := parsePage(d.Body)
		if err == nil && !q.mayMatch(&p, keys) {
			continue
		}
		if scanned == maxScan && err == nil {
			r.More, r.Cursor = true, p.first-1
			if q.Backward {
				r.Cursor = p.last() + 1
			}
			return r
		}
		if err == nil {
			scanned++
			list, err = c.decode(list[:0], &p)
		}
		if err == nil && !slices.ContainsFunc(list, q.matches) {
			continue
		}
		if err == nil {
			err = p.chain(list)
		}
		if err != nil {
			r.Damaged = append(r.Damaged, unreadable(d, err))
			continue
		}
		if q.Backward {
			slices.Reverse(list)
		}
		for _, e := range list {
			if !q.matches(e) {
				continue
			}
			if len(r.Events) == q.Limit || size > maxResultBytes {
				r.More, r.Cursor = true, r.Events[len(r.Events)-1].Seq
				return r
			}
			for _, text := range e.texts() { // The caller must not keep the whole page in memory.
				*text, size = strings.Clone(*text), size+len(*text)
			}
			for i, code := range e.Codes {
				e.Codes[i] = strings.Clone(code)
			}
			r.Events = append(r.Events, e)
		}
	}
	if !q.Backward {
		r.Cursor = max(r.Head.Seq, q.After)
	}
	return r
}

func unreadable(d catalog.Document, err error) string {
	if p, bad := parsePage(d.Body); bad == nil {
		return fmt.Sprintf("events %d to %d were changed: %v", p.first, p.last(), err)
	}
	return fmt.Sprintf("the events from number %s on cannot be read: %v", strings.TrimLeft(d.Name, "0"), err)
}

// searchKeys returns sets of keys. A page can match only if it has a key of every set.
func (q *Query) searchKeys() (sets [][]uint32) {
	var kinds []uint32
	for _, kind := range q.Kinds {
		kinds = append(kinds, searchKey("kind", kind))
	}
	if q.Object != "" {
		all := q.Kinds
		if len(all) == 0 {
			all = Kinds()
		}
		kinds = nil
		for _, kind := range all { // A bare name may itself contain a slash.
			kinds = append(kinds, searchKey("object", kind, objectName(q.Object)), searchKey("object", kind, q.Object))
		}
	}
	if kinds != nil {
		sets = append(sets, kinds)
	}
	if q.Person != "" && !isLocalName(q.Person) {
		sets = append(sets, []uint32{searchKey("person", objectName(q.Person)), searchKey("person", q.Person),
			searchKey("person", objectName(pki.FoldName(q.Person))),
			// The keys do not name the person behind a plan's run, which causes events of these kinds.
			searchKey("kind", KindJob), searchKey("kind", KindAction), searchKey("kind", KindVCenter)})
	}
	if q.Outcome != "" {
		sets = append(sets, []uint32{searchKey("outcome", q.Outcome)})
	}
	return sets
}

func (q *Query) mayMatch(p *page, keys [][]uint32) bool {
	switch {
	case p.last() <= q.After, q.Before != 0 && p.first >= q.Before:
		return false
	case !q.Since.IsZero() && p.newest < q.Since.UnixMicro(), !q.Until.IsZero() && p.oldest > q.Until.UnixMicro():
		return false
	}
	return !slices.ContainsFunc(keys, func(set []uint32) bool { return !slices.ContainsFunc(set, p.hasKey) })
}

func (q *Query) matches(e Event) bool {
	named := func(want, have string) bool { return want == "" || want == have || want == objectName(have) }
	switch {
	case e.Seq <= q.After, q.Before != 0 && e.Seq >= q.Before:
		return false
	case e.Time.Before(q.Since), !q.Until.IsZero() && !e.Time.Before(q.Until):
		return false
	case len(q.Kinds) > 0 && !slices.Contains(q.Kinds, e.Kind), q.Outcome != "" && q.Outcome != e.Outcome:
		return false
	}
	person := personBehind(e.Person)
	shown := isLocalName(q.Person) && strings.HasPrefix(actor(person, e.Node)+" on ", q.Person+" on ")
	samePerson := q.Person == e.Person || named(q.Person, person) || named(pki.FoldName(q.Person), person)
	return named(q.Object, e.Object) && (shown || samePerson)
}

// waitPause keeps a waiter from waking for every change of a busy catalog.
const waitPause = 100 * time.Millisecond

// Wait returns when this node's copy of the log has an event after the given one, or with the
// cause of ctx.
func Wait(ctx context.Context, c *catalog.Catalog, after uint64) error {
	return waitFor(ctx, c, func() bool { return Head(c).Seq > after })
}

func waitFor(ctx context.Context, c *catalog.Catalog, done func() bool) error {
	for woken := false; ; woken = true {
		changed := c.Changed()
		if done() {
			return nil
		}
		if woken {
			if err := uptime.Sleep(ctx, waitPause); err != nil {
				return err
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
