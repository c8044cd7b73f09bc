package service

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/waitlock"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
)

// eventLog answers about the site's event log.
type eventLog struct {
	*roles
	life context.Context // ends when the daemon begins to shut down

	pool      *rpc.Pool // to the other nodes
	witness   *events.Witness
	verifying waitlock.Mutex // one verification at a time bounds what viewers can cost
}

// flushWait bounds the wait for this node's own events, so that a listing shows the command before it.
const flushWait = time.Second

// catchUp brings this node's copy of the log up to date, and reports whether there was no leader to ask.
func (s *eventLog) catchUp(ctx context.Context) (noLeader bool, err error) {
	if _, ok := s.target.Node.Leader(); ok {
		flush, cancel := context.WithTimeout(ctx, flushWait)
		s.node.Events.Flush(flush)
		cancel()
	}
	ctx, read := cluster.ReadOnly(ctx)
	err = s.target.Node.Barrier(ctx)
	return read.NoLeader(), err
}

// ListEvents returns a page of the log.
func (s *eventLog) ListEvents(ctx context.Context, r *adminv1.ListEventsRequest) (*adminv1.ListEventsResponse, error) {
	q, err := eventQuery(r)
	if err != nil {
		return nil, err
	}
	noLeader, err := s.catchUp(ctx)
	if err != nil {
		return nil, err
	}
	c := s.target.Node.Catalog()
	if d := min(r.GetWait().AsDuration(), time.Minute); d > 0 {
		wait, cancel := context.WithTimeout(ctx, d)
		defer cancel()
		defer context.AfterFunc(s.life, cancel)()
		_ = events.Wait(wait, c, q.After) // After a timeout the answer is empty.
	}
	found := events.Read(c, q)
	out := &adminv1.ListEventsResponse{More: found.More, Cursor: found.Cursor, FirstSeq: found.First, LastSeq: found.Head.Seq, LastHash: found.Head.Hash.String(),
		Warnings: found.Damaged, NoLeader: noLeader, Sentences: map[uint64]string{}}
	for i := range found.Events {
		e := found.Events[i].Proto()
		hideLoggedArguments(ctx, e)
		out.Events, out.Sentences[e.Seq] = append(out.Events, e), events.Sentence(e)
	}
	return out, nil
}

func eventQuery(r *adminv1.ListEventsRequest) (events.Query, error) {
	q := events.Query{After: r.GetAfter(), Before: r.GetBefore(), Backward: !r.GetOldestFirst(), Limit: int(cmp.Or(r.GetLimit(), 100)),
		Kinds: slices.Compact(slices.Sorted(slices.Values(r.GetKinds()))), Object: r.GetObject(), Person: r.GetPerson(), Outcome: r.GetOutcome()}
	if r.GetSince() != nil {
		q.Since = r.Since.AsTime()
	}
	if r.GetUntil() != nil {
		q.Until = r.Until.AsTime()
	}
	unknown := func(what, value string, known []string) error {
		return &redoubt.Error{Op: "list events", Err: fmt.Errorf("there is no %s %q: %w", what, redoubt.Clip(value, 64), redoubt.ErrInvalid), Hint: "use one of " + strings.Join(known, ", ")}
	}
	for _, kind := range q.Kinds {
		if !slices.Contains(events.Kinds(), kind) {
			return q, unknown("kind of event", kind, events.Kinds())
		}
	}
	if outcomes := []string{events.Started, events.OK, events.Failed, events.Denied, events.Cancelled}; q.Outcome != "" && !slices.Contains(outcomes, q.Outcome) {
		return q, unknown("outcome", q.Outcome, outcomes)
	}
	return q, nil
}
