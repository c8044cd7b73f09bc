package requests

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
)

// site is the real catalog without Raft. It is also the executor of its nodes.
type site struct {
	*testing.T
	mu       sync.Mutex
	machine  *catalog.StateMachine
	index    uint64
	leader   atomic.Value
	runs     atomic.Int32
	obsolete atomic.Bool
}

func newSite(t *testing.T, settings Settings) *site {
	s := &site{T: t, machine: catalog.NewStateMachine()}
	s.leader.Store(redoubt.NodeID("t1"))
	s.set(settings)
	return s
}

func (s *site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *site) set(settings Settings) {
	s.must(s.Amend(s.Context(), func(c *catalog.Catalog) ([]catalog.Document, error) { return PutSettings(c, settings) }))
}

func (s *site) Catalog() *catalog.Catalog { return s.machine.Catalog() }

func (s *site) Amend(_ context.Context, decide func(*catalog.Catalog) ([]catalog.Document, error)) error {
	for {
		docs, err := decide(s.Catalog())
		if err != nil || len(docs) == 0 {
			return err
		}
		s.mu.Lock()
		s.index++
		_, err = catalog.DecodeOutcome(s.machine.Apply(s.index, catalog.Envelope{Serial: s.index, Floor: s.index, Cmd: catalog.PutDocuments{Documents: docs}}))
		s.mu.Unlock()
		if !errors.Is(err, redoubt.ErrExists) {
			return err
		}
	}
}

func (s *site) Obsolete(*Request) string {
	if s.obsolete.Load() {
		return "obsolete"
	}
	return ""
}

func (s *site) Blocked(*Request) bool { return false }

func (s *site) Undo(context.Context, *Request) {}

func (s *site) Execute(context.Context, *Request) error {
	s.runs.Add(1)
	return nil
}

type node struct {
	*site
	id redoubt.NodeID
}

func (n node) ID() redoubt.NodeID { return n.id }
func (n node) IsLeader() bool     { return n.leader.Load() == n.id }

func (s *site) start(id redoubt.NodeID) (store *Store, stop func()) {
	store = NewStore(node{s, id})
	ctx, cancel := context.WithCancel(s.Context())
	var running sync.WaitGroup
	running.Go(func() { store.Run(ctx, s, slog.New(slog.DiscardHandler)) })
	return store, func() { cancel(); running.Wait() }
}

func (s *site) submit(store *Store, r Request) string {
	s.Helper()
	if r.Digest == "" {
		r.Digest = NewID()
	}
	stored, err := store.Submit(s.Context(), r)
	s.must(err)
	return stored.ID
}

func (s *site) expect(store *Store, id string, state State, runs int32) {
	s.Helper()
	synctest.Wait()
	r, err := store.Get(id)
	s.must(err)
	if r.State != state || s.runs.Load() != runs {
		s.Fatalf("the request is %s (%s) after %d runs; want %s after %d", r.State, r.Result, s.runs.Load(), state, runs)
	}
}

func TestDelaySurvivesRestartsAndIgnoresTheWallClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, Settings{Delay: time.Hour})
		t1, stop1 := s.start("t1")
		t2, stop2 := s.start("t2")
		id := s.submit(t1, Request{Delay: time.Hour, Digest: "same"})
		// This is what a wall clock that steps forward by a year looks like.
		s.must(t1.amend(t.Context(), func(ch *change) error {
			r, save, err := ch.edit("", id, Pending)
			r.Created = r.Created.AddDate(-1, 0, 0)
			save()
			return err
		}))
		time.Sleep(20 * time.Minute)
		if again := s.submit(t2, Request{Delay: time.Hour, Digest: "same"}); again != id {
			t.Fatal("repeating the call made a second request")
		}
		stop1()
		s.leader.Store(redoubt.NodeID("t2"))
		time.Sleep(20 * time.Minute)
		stop2()
		time.Sleep(24 * time.Hour) // Nobody could undo the request meanwhile, so this does not count.
		t2, stop2 = s.start("t2")
		defer stop2()
		time.Sleep(19 * time.Minute)
		s.expect(t2, id, Pending, 0)
		time.Sleep(2*time.Minute + saveEvery)
		s.expect(t2, id, Done, 1)
	})
}

func TestRequestRunsAtMostOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, Settings{})
		id := s.submit(NewStore(node{s, "t1"}), Request{})
		hang := make(chan struct{})
		var racing sync.WaitGroup
		for range 8 {
			racing.Go(func() {
				_ = NewStore(node{s, "t1"}).Use(t.Context(), id, func(ctx context.Context) error {
					defer func() { <-hang }() // Its node never reports the result.
					return s.Execute(ctx, nil)
				})
			})
		}
		synctest.Wait()
		t1, stop := s.start("t1")
		defer stop()
		s.expect(t1, id, Running, 1)
		time.Sleep(3 * runLimit)
		s.expect(t1, id, Failed, 1)
		close(hang)
		racing.Wait()
	})
}

func TestTwoApproversMustAgree(t *testing.T) {
	const alice, bob, carol = "operator/alice", "operator/bob", "keeper/carol"
	for name, c := range map[string]struct {
		author           []string
		refused, approve []string
	}{
		"an approver":      {[]string{alice}, []string{alice, "operator/alice2", "operator/carol"}, []string{carol}},
		"a second name":    {[]string{"operator/alice2"}, []string{"operator/alice2"}, []string{alice, bob}},
		"the local socket": {nil, []string{"operator/dave"}, []string{alice, bob}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSite(t, Settings{Approvers: []string{alice, bob, carol}})
				t1, stop := s.start("t1")
				defer stop()
				id := s.submit(t1, Request{Agreed: c.author})
				for i, person := range c.approve {
					for _, other := range slices.Concat(c.refused, c.approve[:i]) {
						if _, err := t1.Approve(t.Context(), id, other); !errors.Is(err, redoubt.ErrDenied) {
							t.Fatalf("approval by %s: %v", other, err)
						}
					}
					time.Sleep(time.Minute)
					s.expect(t1, id, Pending, 0)
					_, err := t1.Approve(t.Context(), id, person)
					s.must(err)
				}
				time.Sleep(time.Minute)
				s.expect(t1, id, Done, 1)
				log := events.Read(s.Catalog(), events.Query{Kinds: []string{events.KindRequest}, Limit: 10}).Events
				if len(log) != 2+len(c.approve) || log[1].Person != c.approve[0] {
					t.Errorf("the event log has %+v", log)
				}
			})
		})
	}
}

func TestApprovalsDoNotOutliveARevocation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const alice, bob = "operator/alice", "operator/bob"
		s := newSite(t, Settings{Approvers: []string{alice, bob}})
		t1, stop := s.start("t1")
		defer stop()
		id := s.submit(t1, Request{Agreed: []string{alice}})
		for _, trust := range []string{`{"revoked":{"operator/alice":""}}`, `{}`} {
			s.must(s.Amend(t.Context(), func(c *catalog.Catalog) ([]catalog.Document, error) {
				d := c.Document("site", "site")
				d.Body = []byte(trust)
				return []catalog.Document{d}, nil
			}))
			time.Sleep(time.Minute)
		}
		_, err := t1.Approve(t.Context(), id, bob)
		s.must(err)
		time.Sleep(time.Minute)
		s.expect(t1, id, Pending, 0)
	})
}

func TestRequestsEndWithoutRunning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, Settings{Approvers: []string{"operator/alice", "operator/bob"}})
		t1, stop := s.start("t1")
		unapproved := s.submit(t1, Request{NeedsApproval: true})
		old := s.submit(t1, Request{Key: "k"})
		replacement := s.submit(t1, Request{Key: "k", Delay: time.Minute, SkipsApproval: true})
		s.expect(t1, old, Cancelled, 0)
		time.Sleep(2 * time.Minute)
		s.expect(t1, replacement, Done, 1)

		s.set(Settings{}) // This approves nothing.
		time.Sleep(time.Minute)
		s.expect(t1, unapproved, Pending, 1)
		stop()
		time.Sleep(Life)
		all, err := t1.All()
		s.must(errors.Join(err, t1.pass(t.Context(), s, all)))
		s.expect(t1, unapproved, Expired, 1)

		s.obsolete.Store(true)
		id := s.submit(t1, Request{})
		all, err = t1.All()
		s.must(errors.Join(err, t1.pass(t.Context(), s, all)))
		s.expect(t1, id, Cancelled, 1)
	})
}

func TestLimits(t *testing.T) {
	s := newSite(t, Settings{})
	store := NewStore(node{s, "t1"})
	if _, err := store.Submit(t.Context(), Request{Body: make([]byte, maxBytes)}); !errors.Is(err, redoubt.ErrInvalid) {
		t.Errorf("a request that is too large: %v", err)
	}
	s.must(s.Amend(t.Context(), func(c *catalog.Catalog) (docs []catalog.Document, _ error) {
		for i := range maxOpen / 2 {
			d, _ := requestTable.Put(c, fmt.Sprint(i), &Request{ID: fmt.Sprint(i), By: "mallory", State: Pending})
			docs = append(docs, d...)
		}
		return docs, nil
	}))
	if _, err := store.Submit(t.Context(), Request{By: "mallory", Digest: "x"}); err == nil || !strings.Contains(err.Error(), "too many") {
		t.Errorf("one request too many: %v", err)
	}
	s.submit(store, Request{By: "alice"})
	ended, err := store.CancelAll(t.Context(), func(*Request) bool { return true }, "alice", "")
	s.must(errors.Join(err, store.save(t.Context())))
	if all, _ := store.All(); len(ended) != maxOpen/2+1 || len(all) != maxEnded {
		t.Errorf("%d requests were cancelled, and %d are remembered", len(ended), len(all))
	}
}

func TestTwoApproversSkipTheDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const alice, bob, carol = "operator/alice", "operator/bob", "keeper/carol"
		s := newSite(t, Settings{Delay: time.Hour})
		store, stop := s.start("t1")
		defer stop()
		id := s.submit(store, Request{Delay: time.Hour, By: alice, Agreed: []string{alice, bob}, NeedsApproval: true, Approvers: []string{alice, bob}})
		skip := func(person string, want error) {
			t.Helper()
			s.expect(store, id, Pending, 0)
			if _, err := store.SkipDelay(t.Context(), id, person); !errors.Is(err, want) {
				t.Fatalf("%s: got %v, want %v", person, err, want)
			}
			time.Sleep(2 * tick)
		}
		skip(bob, redoubt.ErrState) // The approvers that the request names do not count.
		s.set(Settings{Approvers: []string{alice, bob}})
		skip(bob, nil)
		skip(bob, redoubt.ErrDenied)
		skip(carol, redoubt.ErrDenied)
		s.set(Settings{Approvers: []string{alice, carol}}) // Bob's agreement no longer counts.
		skip(carol, nil)
		skip(alice, nil)
		s.expect(store, id, Done, 1)
	})
}

func TestNewApproversCannotSkipTheDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ann, bob = "operator/ann@example.org", "operator/bob"
		s := newSite(t, Settings{Delay: time.Hour, Approvers: []string{"operator/Ann@Example.org", bob}})
		s.must(s.Amend(t.Context(), func(c *catalog.Catalog) ([]catalog.Document, error) { return PutProbation(c, 12*time.Minute) }))
		store, stop := s.start("t1")
		id := s.submit(store, Request{Delay: time.Hour, By: ann})
		time.Sleep(11 * time.Minute)
		stop()
		time.Sleep(time.Hour) // The time for which no node runs does not count.
		store, stop = s.start("t1")
		defer stop()
		time.Sleep(time.Minute)
		if _, err := store.SkipDelay(t.Context(), id, ann); !errors.Is(err, redoubt.ErrState) {
			t.Fatalf("during the probation: %v", err)
		}
		time.Sleep(2 * time.Minute)
		for _, person := range []string{ann, bob} {
			_, err := store.SkipDelay(t.Context(), id, person)
			s.must(err)
		}
		time.Sleep(2 * tick)
		s.expect(store, id, Done, 1)
	})
}

func TestFollowerWaitsOnlyForItsPredecessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, Settings{Delay: time.Hour})
		store, stop := s.start("t1")
		defer stop()
		first := s.submit(store, Request{Digest: "first", Delay: 10 * time.Minute})
		second := s.submit(store, Request{Digest: "second", Delay: time.Hour, Subject: map[string]string{"after": first}})
		time.Sleep(9 * time.Minute)
		s.expect(store, second, Pending, 0)
		time.Sleep(2 * time.Minute)
		s.expect(store, second, Done, 2)
	})
}
