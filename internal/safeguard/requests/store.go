package requests

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/site/document"
)

// Limits. One author can take half of what the site allows, which is enough to delete and forget
// a thousand groups.
const (
	maxOpen      = 4096
	maxOpenBytes = 32 << 20
	maxBytes     = 512 << 10 // of one request
	maxEnded     = 200
	maxResult    = 1000

	// batch is the most requests that one command ends.
	batch = 100
)

// Cluster is what a Store needs of a cluster.Node.
type Cluster interface {
	ID() redoubt.NodeID
	Catalog() *catalog.Catalog
	IsLeader() bool
	Amend(ctx context.Context, decide func(*catalog.Catalog) ([]catalog.Document, error)) error
}

// A Store is one node's access to the requests. It is safe for concurrent use. The requests that
// it returns are shared: do not modify them.
type Store struct {
	node Cluster

	mu       sync.Mutex
	revision uint64
	cache    document.Cache[Request]
	all      []*Request           // the oldest first
	since    map[string]time.Time // by ID, for open requests: monotonic readings, see Waited
}

// NewStore returns the Store of a node.
func NewStore(node Cluster) *Store { return &Store{node: node, since: map[string]time.Time{}} }

// All returns the requests in this node's copy of the catalog, the oldest first.
func (s *Store) All() ([]*Request, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.node.Catalog()
	revision := c.DocumentRevision()
	if revision == s.revision {
		return s.all, nil
	}
	before := s.cache
	if err := requestTable.Load(c, &s.cache); err != nil {
		return nil, err
	}
	s.revision, s.all = revision, nil
	for id, e := range s.cache {
		s.all = append(s.all, &e.Value)
		if e.Value.State != before[id].Value.State {
			s.since[id] = time.Now()
		}
	}
	maps.DeleteFunc(s.since, func(id string, _ time.Time) bool { return !s.cache[id].Value.State.Open() })
	slices.SortFunc(s.all, func(a, b *Request) int { return cmp.Or(a.Created.Compare(b.Created), cmp.Compare(a.ID, b.ID)) })
	return s.all, nil
}

// Get returns a request, or nil.
func (s *Store) Get(id string) (*Request, error) {
	if _, err := s.All(); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if e, ok := s.cache[id]; ok {
		return &e.Value, nil
	}
	return nil, nil
}

// Find returns the newest request that matches, or nil.
func (s *Store) Find(match func(*Request) bool) (*Request, error) {
	all, err := s.All()
	for _, r := range slices.Backward(all) {
		if match(r) {
			return r, nil
		}
	}
	return nil, err
}

// A change collects what one command does to requests.
type change struct {
	Rules
	s      *Store
	c      *catalog.Catalog
	docs   []catalog.Document
	events []events.Event
	err    error
}

func (s *Store) amend(ctx context.Context, decide func(*change) error) error {
	return s.node.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		rules, err := GetRules(c)
		if err != nil {
			return nil, err
		}
		ch := &change{Rules: rules, s: s, c: c}
		if err := cmp.Or(decide(ch), ch.err); err != nil || len(ch.events) == 0 {
			return ch.docs, err
		}
		logged, err := events.Append(c, ch.events)
		return append(ch.docs, logged...), err
	})
}

// edit returns a copy of a request that is in the given state. The function save stores the copy,
// and fails the command if another caller has changed the request meanwhile.
func (ch *change) edit(op, id string, want State) (r *Request, save func(), err error) {
	d := ch.c.Document(requestTable.Kind, id)
	switch r, err = requestTable.Decode(d); {
	case err != nil:
		return nil, nil, err
	case r == nil:
		return nil, nil, NotFound(op, id)
	case r.State != want:
		return nil, nil, &redoubt.Error{Op: op, Object: id, Err: fmt.Errorf("the request is %s, not %s: %w", r.State, want, redoubt.ErrState), Hint: "for details, run redoubt request show " + id}
	}
	return r, func() { ch.put(d, r) }, nil
}

// NotFound returns the error for an ID that no request has.
func NotFound(op, id string) error {
	return &redoubt.Error{Op: op, Object: id, Err: fmt.Errorf("no request has this ID: %w", redoubt.ErrNotFound), Hint: "to see the requests, run redoubt request list"}
}

func (ch *change) put(d catalog.Document, r *Request) {
	var err error
	d.Body, err = requestTable.Encode(r)
	ch.docs, ch.err = append(ch.docs, d), cmp.Or(ch.err, err)
}

func (ch *change) record(r *Request, person, outcome, text string) *events.Event {
	ch.events = append(ch.events, events.Event{Time: time.Now(), Node: string(ch.s.node.ID()), Person: person, Kind: events.KindRequest,
		Action: r.Method, Object: r.Object, ID: r.ID, New: string(r.State), Outcome: outcome, Text: text})
	return &ch.events[len(ch.events)-1]
}

var outcomes = map[State]string{Done: events.OK, Failed: events.Failed, Cancelled: events.Cancelled, Expired: events.Cancelled}

// end moves a request from one state to a final one.
func (ch *change) end(op, id string, from, to State, person, result string) (*Request, error) {
	r, save, err := ch.edit(op, id, from)
	if err != nil {
		return nil, err
	}
	r.State, r.Ended, r.Result, r.Body = to, time.Now(), redoubt.Clip(result, maxResult), nil
	r.Sealed = nil
	save()
	ch.record(r, person, outcomes[to], strings.TrimSuffix(r.Summary+": "+r.Result, ": ")).Old = string(from)
	return r, nil
}

// Submit stores r as a pending request, and cancels those with its Key. If the same request is
// pending already, Submit returns that one, so that repeating a command does not restart its delay.
func (s *Store) Submit(ctx context.Context, r Request) (stored *Request, err error) {
	const op = "store the request"
	r.ID, r.Created, r.State = cmp.Or(r.ID, NewID()), time.Now(), Pending
	if r.Repeat {
		r.Body = nil
	}
	err = s.amend(ctx, func(ch *change) error {
		all, err := s.All()
		if err != nil {
			return err
		}
		for _, old := range all {
			switch {
			case old.State != Pending:
			case old.Digest == r.Digest && (!r.Repeat || old.By == r.By):
				stored, ch.docs, ch.events = old, nil, nil
				return nil
			case r.Key != "" && old.Key == r.Key:
				if _, err := ch.end(op, old.ID, Pending, Cancelled, r.By, "replaced by request "+r.ID); err != nil {
					return err
				}
			}
		}
		stored = &r
		ch.put(catalog.Document{Kind: requestTable.Kind, Name: r.ID}, &r)
		if err := ch.checkLimits(all, r.By, len(ch.docs[len(ch.docs)-1].Body)); err != nil {
			return &redoubt.Error{Op: op, Err: err, Hint: "wait for requests to run, or cancel some; to see them, run redoubt request list"}
		}
		ch.announce(&r)
		return nil
	})
	return stored, err
}

func (ch *change) checkLimits(all []*Request, by string, size int) error {
	if size > maxBytes {
		return fmt.Errorf("the request has %d bytes, and the limit is %d: %w", size, maxBytes, redoubt.ErrInvalid)
	}
	count, bytes := 1, size
	for _, r := range all {
		weight := 1
		if r.By == by {
			weight = 2
		}
		if r.State.Open() {
			count, bytes = count+weight, bytes+weight*len(ch.c.Document(requestTable.Kind, r.ID).Body)
		}
	}
	if count > maxOpen || bytes > maxOpenBytes {
		return fmt.Errorf("too many requests are pending; a site can have %d with %d MiB in total, and those of the caller count twice: %w", maxOpen, maxOpenBytes>>20, redoubt.ErrState)
	}
	return nil
}

// announce records the event from which the alert about a new request is made.
func (ch *change) announce(r *Request) {
	text, hint := ch.Describe(r, r.Created.Add(r.Delay))
	e := ch.record(r, r.By, events.Started, text)
	e.Old, e.Hint, e.Codes = r.Details, hint, []string{r.code()}
}

// Describe says in one sentence what a pending request waits for, and what can be done about it.
func (u Rules) Describe(r *Request, due time.Time) (text, hint string) {
	var waits []string
	hint = "to undo it, run redoubt request cancel " + r.ID
	if u.Delays(r) {
		waits = append(waits, "until "+due.UTC().Format(time.RFC3339))
	}
	switch n, from := u.Missing(r); {
	case n > len(from):
		waits = append(waits, "for approvals, but too few approvers are left")
		if u.TooFewApprovers() {
			hint = ApproversLostHint
		}
	case n > 0:
		waits = append(waits, "for approval by "+[]string{"one", "two"}[n-1]+" of "+strings.Join(from, ", "))
		hint = fmt.Sprintf("approve it with `redoubt approve %[1]s`, or refuse it with `redoubt request cancel %[1]s`", r.ID)
	case r.Repeat:
		waits = append(waits, "for its author to repeat the command")
	case !u.Delays(r):
		waits = append(waits, "for the leader to run it")
	}
	return fmt.Sprintf("request %s of %s to %s waits %s", r.ID, r.By, r.Summary, strings.Join(waits, " and ")), hint
}

// Approve adds the agreement of a person, given as ROLE/NAME, whose identity the caller has checked.
func (s *Store) Approve(ctx context.Context, id, person string) (r *Request, err error) {
	const op = "approve request"
	refuse := func(is error, hint, why string) error {
		return &redoubt.Error{Op: op, Object: id, Err: fmt.Errorf("%s: %w", why, is), Hint: hint}
	}
	err = s.amend(ctx, func(ch *change) (err error) {
		var save func()
		if r, save, err = ch.edit(op, id, Pending); err != nil {
			return err
		}
		n, from := ch.Missing(r)
		ask := "ask one of these people: " + strings.Join(from, ", ")
		if n > len(from) {
			_, ask = ch.Describe(r, time.Time{})
		}
		switch {
		case s.expired(r):
			return refuse(redoubt.ErrState, "its author must run the command again", "the request has expired")
		case n == 0:
			return refuse(redoubt.ErrState, "for details, run redoubt request show "+id, "the request needs no further approval")
		case r.By == person:
			return refuse(redoubt.ErrDenied, ask, person+" made this request, so another person must approve it")
		case slices.Contains(r.Agreed, person):
			return refuse(redoubt.ErrDenied, ask, person+" has already agreed to this request, so another person must approve it")
		case !slices.Contains(from, person):
			return refuse(redoubt.ErrDenied, ask, person+" is not an approver of this site")
		}
		r.Agreed = append(r.Agreed, person)
		save()
		ch.record(r, person, events.OK, "approved the request to "+r.Summary)
		return nil
	})
	return r, err
}

// SkipDelay adds a person's agreement that a request runs without its delay. That also approves it.
func (s *Store) SkipDelay(ctx context.Context, id, person string) (r *Request, err error) {
	const op = "skip the delay of request"
	refuse := func(is error, hint, why string) error {
		return &redoubt.Error{Op: op, Object: id, Err: fmt.Errorf("%s: %w", why, is), Hint: hint}
	}
	err = s.amend(ctx, func(ch *change) (err error) {
		var save func()
		if r, save, err = ch.edit(op, id, Pending); err != nil {
			return err
		}
		_, from := ch.MissingToSkip(r)
		ask := "ask one of these people: " + strings.Join(from, ", ")
		switch {
		case s.expired(r):
			return refuse(redoubt.ErrState, "its author must run the command again", "the request has expired")
		case !ch.Delays(r):
			return refuse(redoubt.ErrState, "for details, run redoubt request show "+id, "the request has no delay")
		case len(ch.Approvers) == 0:
			return refuse(redoubt.ErrState, ch.SkipHint(id), "the site has no approvers")
		case ch.TooFewApprovers():
			return refuse(redoubt.ErrState, ApproversLostHint, "too few approvers are left")
		case ch.probation > 0:
			return refuse(redoubt.ErrState, ch.probationHint(), "the approvers were appointed over the network, and have not yet been in force for as long as the delay")
		case slices.Contains(r.AgreedToSkip, person):
			return refuse(redoubt.ErrDenied, ask, person+" has already agreed to skip it, so another person must agree")
		case !slices.Contains(from, person):
			return refuse(redoubt.ErrDenied, ask, person+" is not an approver of this site")
		}
		r.AgreedToSkip = append(r.AgreedToSkip, person)
		if !slices.Contains(r.Agreed, person) {
			r.Agreed = append(r.Agreed, person)
		}
		save()
		ch.record(r, person, events.OK, "agreed to skip the delay of the request to "+r.Summary)
		return nil
	})
	return r, err
}

// Cancel ends a pending request.
func (s *Store) Cancel(ctx context.Context, id, person, reason string) (r *Request, err error) {
	err = s.amend(ctx, func(ch *change) (err error) {
		r, err = ch.end("cancel request", id, Pending, Cancelled, person, reason)
		return err
	})
	return r, err
}

// CancelAll ends the pending requests that match, and returns them, even after an error.
func (s *Store) CancelAll(ctx context.Context, match func(*Request) bool, person, reason string) ([]*Request, error) {
	return s.endAll(ctx, person, func(r *Request) (State, string) {
		if r.State == Pending && match(r) {
			return Cancelled, reason
		}
		return "", ""
	})
}

// endAll ends the open requests for which verdict returns a state.
func (s *Store) endAll(ctx context.Context, person string, verdict func(*Request) (State, string)) (ended []*Request, err error) {
	all, err := s.All()
	if err != nil {
		return nil, err
	}
	doomed := slices.DeleteFunc(slices.Clone(all), func(r *Request) bool {
		if !r.State.Open() {
			return true
		}
		to, _ := verdict(r)
		return to == ""
	})
	for part := range slices.Chunk(doomed, batch) {
		var done []*Request
		err := s.amend(ctx, func(ch *change) error {
			done = nil
			for _, old := range part {
				// The verdict may have come from a catalog that was behind. An error means
				// that the request has moved on.
				if to, why := verdict(old); to != "" {
					if r, err := ch.end("", old.ID, old.State, to, person, why); err == nil {
						done = append(done, r)
					}
				}
			}
			return nil
		})
		if err != nil {
			return ended, err
		}
		ended = append(ended, done...)
	}
	return ended, nil
}
