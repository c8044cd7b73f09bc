package requests

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/complaint"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/site/document"
)

const (
	tick = 2 * time.Second
	// saveEvery is the most time that a restart of all nodes adds to a delay, besides the downtime.
	saveEvery = 5 * time.Minute
	// runLimit bounds a run. A request that has been running for twice as long has lost its node.
	runLimit = 5 * time.Minute

	authorRevoked = "its author was revoked"
)

// waitedTable has one document, which says for how long each pending request has waited at least.
var waitedTable = document.Versioned[map[string]time.Duration](catalog.LogPrefix + "requests-waited")

// Waited returns for how long an open request has been in its state. It never overestimates.
func (s *Store) Waited(r *Request) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	since, ok := s.since[r.ID]
	if !ok || s.cache[r.ID].Value.State != r.State {
		return 0
	}
	return time.Since(since)
}

func (s *Store) expired(r *Request) bool { return s.Waited(r) > r.Delay+Life }

// adoptCounts takes over the stored counts that are higher than this node's. If they cannot be
// read, the requests only wait longer.
func (s *Store) adoptCounts() {
	stored, _ := waitedTable.Value(s.node.Catalog(), single)
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, waited := range stored {
		if s.cache[id].Value.State == Pending && waited > time.Since(s.since[id]) {
			s.since[id] = time.Now().Add(-waited)
		}
	}
}

// save stores this node's counts, and deletes the oldest requests that have ended.
func (s *Store) save(ctx context.Context) error {
	return s.node.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		all, err := s.All()
		if err != nil {
			return nil, err
		}
		s.adoptCounts()
		waited, ended := map[string]time.Duration{}, []*Request{}
		for _, r := range all {
			if r.State == Pending {
				waited[r.ID] = s.Waited(r)
			} else if !r.State.Open() {
				ended = append(ended, r)
			}
		}
		docs, err := waitedTable.Put(c, single, &waited)
		slices.SortStableFunc(ended, func(a, b *Request) int { return a.Ended.Compare(b.Ended) })
		for _, r := range ended[:max(len(ended)-maxEnded, 0)] {
			d := c.Document(requestTable.Kind, r.ID)
			d.Body = nil
			docs = append(docs, d)
		}
		return docs, err
	})
}

// Ready reports whether r has had its delay and its approvals.
func (s *Store) Ready(u Rules, r *Request) bool {
	missing, _ := u.Missing(r)
	due := !u.Delays(r) || s.Waited(r) >= r.Delay || s.followsDone(r)
	return r.State == Pending && missing == 0 && due && !s.expired(r) && !u.Revoked(r.By)
}

// followsDone reports whether r took its delay from other requests, and all of those are done. Its
// Subject names them under "after" or "after/GROUP".
func (s *Store) followsDone(r *Request) (follows bool) {
	for key, id := range r.Subject {
		if kind, _, _ := strings.Cut(key, "/"); kind == "after" {
			if earlier, _ := s.Get(id); earlier == nil || earlier.State != Done {
				return false
			}
			follows = true
		}
	}
	return follows
}

// Use calls do if the request is ready, and records the result. No request is used twice.
func (s *Store) Use(ctx context.Context, id string, do func(context.Context) error) error {
	const op = "run request"
	err := s.amend(ctx, func(ch *change) error {
		r, save, err := ch.edit(op, id, Pending)
		if err != nil {
			return err
		}
		if !s.Ready(ch.Rules, r) {
			return &redoubt.Error{Op: op, Object: id, Err: fmt.Errorf("the request is not ready: %w", redoubt.ErrState), Hint: "for details, run redoubt request show " + id}
		}
		r.State = Running
		save()
		return nil
	})
	if err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, runLimit)
	failure := do(limited)
	cancel()
	ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	// If this fails, the leader later ends the request as interrupted. The caller needs the result of do.
	_ = s.amend(ctx, func(ch *change) (err error) {
		r, _, err := ch.edit(op, id, Running)
		switch {
		case err != nil:
		case failure == nil:
			_, err = ch.end(op, id, Running, Done, r.By, "")
		case r.Repeat: // The error could quote a secret of the call.
			_, err = ch.end(op, id, Running, Failed, r.By, "the call returned an error to its author")
		default:
			_, err = ch.end(op, id, Running, Failed, r.By, failure.Error())
		}
		return err
	})
	return failure
}

// An Executor knows what requests do.
type Executor interface {
	// Obsolete returns why a pending request must never run, or "". It must be cheap.
	Obsolete(*Request) string
	// Blocked reports whether a request that is ready must wait for something else.
	Blocked(*Request) bool
	// Execute carries a request out.
	Execute(context.Context, *Request) error
	// Undo reverts what the call did at once. Run calls it after cancelling a request whose author was revoked.
	Undo(context.Context, *Request)
}

// Run counts the delays until ctx is done. While this node leads, it also runs the requests that are
// ready and ends those that can no longer run.
func (s *Store) Run(ctx context.Context, x Executor, log *slog.Logger) {
	var warnings complaint.Causes
	var counts uint64
	var probation probationClock
	saved := time.Now()
	for range uptime.NowAndAligned(ctx, tick) {
		if err := probation.advance(ctx, s.node); err != nil && ctx.Err() == nil {
			warnings.Warn(log, time.Now(), "probation", "cannot count the time until new approvers may skip delays", "err", err)
		}
		stored := s.node.Catalog().Document(waitedTable.Kind, single).Version
		all, err := s.All()
		open := 0
		for _, r := range all {
			if r.State.Open() {
				open++
			}
		}
		if stored != counts && err == nil {
			counts = stored
			s.adoptCounts()
		}
		if !s.node.IsLeader() {
			continue
		}
		if open > 0 {
			err = s.pass(ctx, x, all)
		}
		if open > 0 && time.Since(saved) >= saveEvery || len(all)-open > maxEnded+batch {
			saved = time.Now()
			limited, cancel := context.WithTimeout(ctx, time.Minute)
			err = errors.Join(err, s.save(limited))
			cancel()
		}
		if err != nil && ctx.Err() == nil {
			warnings.Warn(log, time.Now(), "requests", "cannot carry out a pending request", "err", err)
		}
	}
}

// dropRevoked removes the agreements of revoked people, so that they do not count again if a name is readmitted.
func (s *Store) dropRevoked(ctx context.Context, id string) error {
	return s.amend(ctx, func(ch *change) error {
		r, save, err := ch.edit("withdraw the approvals of request", id, Pending)
		if err != nil {
			return err
		}
		r.Agreed, r.AgreedToSkip = slices.DeleteFunc(r.Agreed, ch.Revoked), slices.DeleteFunc(r.AgreedToSkip, ch.Revoked)
		save()
		return nil
	})
}

func (s *Store) pass(ctx context.Context, x Executor, all []*Request) error {
	u, err := GetRules(s.node.Catalog())
	if err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	ended, err := s.endAll(limited, "", func(r *Request) (State, string) {
		switch {
		case r.State == Running && s.Waited(r) > 2*runLimit:
			return Failed, "its node stopped while it ran, so it may or may not have taken effect"
		case r.State == Running:
		case s.expired(r):
			return Expired, "it was not approved and used in time"
		case u.Revoked(r.By):
			return Cancelled, authorRevoked
		default:
			if why := x.Obsolete(r); why != "" {
				return Cancelled, why
			}
		}
		return "", ""
	})
	for _, r := range ended {
		if r.Result == authorRevoked {
			x.Undo(limited, r)
		}
	}
	if err != nil || len(ended) > 0 {
		return err
	}
	for _, r := range all {
		if r.State == Pending && slices.ContainsFunc(r.Agreed, u.Revoked) {
			err = errors.Join(err, s.dropRevoked(limited, r.ID))
		}
	}
	for _, r := range all {
		if r.Repeat || !s.Ready(u, r) || x.Blocked(r) || !s.node.IsLeader() {
			continue
		}
		err = errors.Join(err, s.Use(ctx, r.ID, func(ctx context.Context) error {
			if why := x.Obsolete(r); why != "" { // The catalog is up to date now.
				return errors.New(why)
			}
			return x.Execute(ctx, r)
		}))
	}
	return err
}
