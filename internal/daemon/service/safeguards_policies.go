package service

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/safeguard/requests"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/policy"
	"github.com/redoubt-dr/redoubt/policy/store"
)

// A change of policies or labels is stored at once. The policy store holds back the weaker protection
// that follows from it, so what waits for the delay and the approvers is a request to accept that.

const methodAcceptPolicy = "AcceptPolicy"

// maxClauses is how many kinds of weakening the summary of a request names.
const maxClauses = 8

func guardPolicyChange(ctx context.Context, c *guardedCall) (connect.AnyResponse, error) {
	if !c.rules.On() {
		return c.weakenAtOnce(ctx)
	}
	out, err := c.next(ctx)
	if err != nil {
		return nil, err
	}
	// If this fails, the leader cancels them a moment later.
	cancelled, _ := c.requestStore.CancelAll(ctx, func(r *requests.Request) bool {
		return r.Method == methodAcceptPolicy && nothingToAccept(c.Service, r) != ""
	}, c.author(ctx), noLongerAsked)
	for _, r := range cancelled {
		addWarning(out, cancelledWarning(r))
	}
	out, err = c.postponeAccept(ctx, out)
	if err != nil {
		return nil, &redoubt.Error{Op: "schedule the weaker protection", Err: err, Hint: "the rest of the change was stored; to schedule it later, run redoubt policy accept"}
	}
	return out, nil
}

func guardAcceptPolicy(ctx context.Context, c *guardedCall) (connect.AnyResponse, error) {
	if !c.rules.On() {
		return c.weakenAtOnce(ctx)
	}
	changes, err := c.site.Policies.Accept(ctx, c.request.(*adminv1.AcceptPolicyRequest).GetGroups(), true)
	if err != nil {
		return nil, err
	}
	return c.postponeAccept(ctx, connect.NewResponse(&adminv1.AcceptPolicyResponse{Changes: policyChanges(changes)}))
}

// weakenAtOnce carries the call out at a site without safeguards, and says what it has weakened.
func (c *guardedCall) weakenAtOnce(ctx context.Context) (connect.AnyResponse, error) {
	out, err := c.next(ctx)
	if err != nil {
		return nil, err
	}
	weaker := weakeningsIn(out)
	c.recordWeakenings(ctx, weaker)
	if c.method != methodAcceptPolicy {
		for _, clause := range store.DescribeWeakenings(slices.DeleteFunc(weaker, store.Change.Shortens)) { // That needed --shorten.
			addWarning(out, "the site has no delay, so it will at once "+clause)
		}
	}
	return out, nil
}

// recordWeakenings adds changes that have come into force to the event log of their groups.
func (s *Service) recordWeakenings(ctx context.Context, changes []store.Change) {
	for _, c := range changes {
		s.eventLog.node.Events.Record(events.Event{Time: time.Now(), Kind: events.KindPolicy, Action: events.ActionChange, Person: caller(ctx), Object: "group/" + c.Group,
			ID: c.Key, Old: c.From, New: c.To, Outcome: events.OK, Text: policy.DescribeWeakening("the group", c.Key, c.From, c.To)})
	}
}

func weakeningsIn(out connect.AnyResponse) []store.Change {
	return weakenings(out.Any().(interface {
		GetChanges() []*adminv1.PolicyChange
	}).GetChanges())
}

// weakenings returns the changes that weaken protection.
func weakenings(changes []*adminv1.PolicyChange) (weaker []store.Change) {
	for _, c := range changes {
		if c.Weakens {
			weaker = append(weaker, store.Change{Group: c.Group, Key: c.Key, From: c.From, To: c.To, Weakens: true})
		}
	}
	return weaker
}

// postponeAccept stores a request for the changes in a response that weaken protection.
func (c *guardedCall) postponeAccept(ctx context.Context, out connect.AnyResponse) (connect.AnyResponse, error) {
	weaker := weakeningsIn(out)
	if len(weaker) == 0 {
		return out, nil
	}
	r := requests.Request{Groups: map[string]string{}, Subject: map[string]string{}, Urgent: true}
	for _, change := range weaker {
		g, _ := c.catalog().Group(redoubt.GroupID(change.Group))
		r.Groups[change.Group], r.Subject[subjectKey(change)] = g.UUID, change.To
	}
	clauses := store.DescribeWeakenings(weaker)
	if more := len(clauses) - maxClauses; more > 0 {
		clauses = append(clauses[:maxClauses], "make "+countOf(uint64(more), "more change")+", which redoubt policy status lists")
	}
	r.Summary = strings.Join(clauses, ", and ")
	return c.postpone(ctx, methodAcceptPolicy, &adminv1.AcceptPolicyRequest{Groups: slices.Sorted(maps.Keys(r.Groups))}, r, out)
}

// subjectKey is the key under which a request's Subject has the value that it accepts.
func subjectKey(c store.Change) string {
	if c.Key == policy.KeyRetention {
		return c.Group
	}
	return c.Key + " of " + c.Group
}

// acceptedBy returns a function that reports whether a request asks for exactly this change.
func acceptedBy(r *requests.Request) func(store.Change) bool {
	return func(c store.Change) bool {
		to, listed := r.Subject[subjectKey(c)]
		return listed && to == c.To && r.Groups[c.Group] == c.UUID
	}
}

const noLongerAsked = "the policies no longer ask for this"

func nothingToAccept(s *Service, r *requests.Request) string {
	held, err := s.router.target.Policies.HeldBack()
	if err != nil || slices.ContainsFunc(held, acceptedBy(r)) {
		return ""
	}
	return noLongerAsked
}

func acceptPolicy(s *Service, ctx context.Context, r *requests.Request) error {
	changes, err := s.router.target.Policies.AcceptOnly(ctx, acceptedBy(r))
	if err == nil {
		s.recordWeakenings(ctx, changes)
	}
	return err
}

// heldNotices names the groups, or the one group, for which something is held back that no request
// would accept. Health reports unreadable documents.
func (s *heldRequests) heldNotices(group string) []health.Reason {
	if s.site == nil {
		return nil
	}
	held, _ := s.site.Policies.HeldBack()
	var names []string
	for _, c := range held {
		requested, _ := s.requestStore.Find(func(r *requests.Request) bool {
			return r.State.Open() && r.Method == methodAcceptPolicy && acceptedBy(r)(c)
		})
		if requested == nil && (group == "" || group == c.Group) {
			names = append(names, c.Group)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return []health.Reason{health.PolicyHeld.New(store.NameGroups(slices.Compact(names)))}
}

func (t *Target) unmatchedPolicies() (out []health.Reason) {
	for _, u := range t.Policies.Unmatched() {
		out = append(out, health.PolicyUnmatched.New(u.Policy, store.NameGroups(u.Groups)))
	}
	return out
}
