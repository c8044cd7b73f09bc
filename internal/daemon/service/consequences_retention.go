package service

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/policy"
	"github.com/redoubt-dr/redoubt/policy/store"
	"github.com/redoubt-dr/redoubt/timeline"
)

// This file has the rules of the calls that change which recovery points retention keeps. Such a
// change is a loss only if a point would be deleted at once. Otherwise there is time to change it
// back, and it is a notice. So is a lock, which deletes nothing.

func init() {
	addRule("SetRetention", (*Service).assessSetRetention)
	addRule("LockRetention", (*Service).assessLock)
	addRule("ConfirmClock", (*Service).assessConfirmClock)
	addRule("PinPoint", (*Service).assessPin)
	addRule("UnpinPoint", (*Service).assessUnpin)
	addRule("CloseSuspicion", (*Service).assessCloseSuspicion)
	addRule("PutPolicy", (*Service).assessPutPolicy)
	addRule("DeletePolicy", (*Service).assessDeletePolicy)
	addRule("LabelHost", (*Service).assessLabelHost)
	addRule("EditPolicies", (*Service).assessEditPolicies)
	addRule("AcceptPolicy", (*Service).assessAcceptPolicy)
}

// maxGroupsCounted limits for how many groups a change of policies is described in detail.
const maxGroupsCounted = 20

func (s *Service) assessSetRetention(ctx context.Context, r *adminv1.SetRetentionRequest) ([]*adminv1.Consequence, error) {
	to, err := timeline.ParsePolicy(r.GetPolicy())
	if err != nil {
		return nil, err
	}
	return s.undoable(s.router.target.shortened(ctx, redoubt.GroupID(r.GetGroup()), to)), nil
}

// shortened describes what a group loses with another retention.
func (t *Target) shortened(ctx context.Context, id redoubt.GroupID, to timeline.Policy) []*adminv1.Consequence {
	g, _ := t.Node.Catalog().Group(id)
	from := t.Node.Catalog().Retention(id).Policy
	if g.Baseline == 0 || !policy.Shortens(from, to) {
		return nil
	}
	text := fmt.Sprintf("the retention of group %s would be shortened from %s to %s", id, from, to)
	gone, err := t.pruned(ctx, id, to)
	if err == nil && gone.count > 0 {
		anyway, _ := t.pruned(ctx, id, from) // Without it, the count is too high.
		gone.count -= min(gone.count, anyway.count)
	}
	c := loss(admin.KindIrreversible, fmt.Sprint("retention ", g.UUID, " ", to), text, fmt.Sprintf("to see which points would stay, run redoubt retention plan %s --policy %s", id, to))
	switch {
	case err != nil: // A site in trouble must still be able to free space.
		c.Text += ", which may delete recovery points"
	case gone.count == 0:
		c = notice(text + ", which deletes no recovery point yet")
	default:
		c.Text += ", which deletes " + gone.String()
		c.Count, c.Oldest = gone.count, admin.FromNanos(gone.oldest)
	}
	c.Group = string(id)
	return []*adminv1.Consequence{c}
}

// pruned counts the group's points that a retention would delete now.
func (t *Target) pruned(ctx context.Context, id redoubt.GroupID, p timeline.Policy) (gone pointTally, _ error) {
	preview, err := t.Store.Retention().Preview(ctx, id, &p)
	if err != nil {
		return gone, err
	}
	for _, d := range preview.Drop {
		gone.add(d.Points, d.Oldest)
	}
	return gone, nil
}

func (s *Service) assessLock(ctx context.Context, r *adminv1.LockRetentionRequest) ([]*adminv1.Consequence, error) {
	return s.lockCost(ctx, r.GetGroup(), r.GetPeriod())
}

// lockCost describes the space that a new or longer lock takes.
func (s *Service) lockCost(ctx context.Context, group, period string) ([]*adminv1.Consequence, error) {
	r, err := s.LockRetention(ctx, &adminv1.LockRetentionRequest{Group: group, Period: period, DryRun: true})
	if err != nil || hasResult(s.router.target.Node.Catalog(), catalog.SetLock{Group: redoubt.GroupID(group), Period: r.Lock.GetPeriod().AsDuration()}) {
		return nil, err
	}
	cost, size := r.GetCost(), admin.FormatSize
	text := fmt.Sprintf("group %s would be locked for %s, and once the lock is firm, no one can free the space of locked points, even if the nodes are full; the group takes %s now, and the nodes have %s free",
		group, period, size(cost.StoredBytes), size(cost.FreeBytes))
	if cost.GrowthBytesPerDay > 0 {
		text += fmt.Sprintf("; it will need %s more, of which %s only because of the lock", size(cost.NeedsBytes), size(cost.ExtraBytes))
	}
	if cost.ShortAt != nil {
		text += "; free space runs out at " + nanosText(admin.ToNanos(cost.ShortAt))
	}
	c := notice(text)
	c.Group, c.Bytes = group, cost.ExtraBytes
	return []*adminv1.Consequence{c}, nil
}

// assessConfirmClock needs no further acceptance, because the call is nothing but a confirmation.
func (s *Service) assessConfirmClock(ctx context.Context, r *adminv1.ConfirmClockRequest) ([]*adminv1.Consequence, error) {
	t := s.router.target
	g, err := t.Store.History().CurrentGroup(ctx, redoubt.GroupID(r.GetGroup()))
	if err != nil {
		return nil, err
	}
	from, to := t.Node.Catalog().Retention(g.ID).Clock, t.Store.History().ClockNow(&g)
	if from == 0 || to <= from {
		return nil, nil
	}
	c := loss(admin.KindIrreversible, "clock "+g.UUID, fmt.Sprintf("the retention clock of group %s would move from %s to %s, and the recovery points, pins and holds that have expired by then would be deleted", g.ID, nanosText(from), nanosText(to)),
		"check that this time is correct")
	c.Group = r.GetGroup()
	return forced([]*adminv1.Consequence{c}), nil
}

func (s *Service) assessPin(ctx context.Context, r *adminv1.PinPointRequest) ([]*adminv1.Consequence, error) {
	p, ok := operatorPin(s.router.target.Node.Catalog(), r.GetGroup(), r.GetName())
	until := admin.ToNanos(r.GetUntil())
	switch {
	case !ok || !endsSooner(until, p.Until):
		return nil, nil
	case until <= time.Now().UnixNano():
		return s.released(ctx, r.GetGroup(), r.GetName()), nil
	}
	c := notice(fmt.Sprintf("the pin %s of %s would end sooner, at %s; retention may then delete recovery point %s", p.Name, events.Name(p.By), nanosText(until), p.Position))
	c.Group = r.GetGroup()
	return []*adminv1.Consequence{c}, nil
}

func (s *Service) assessUnpin(ctx context.Context, r *adminv1.UnpinPointRequest) ([]*adminv1.Consequence, error) {
	return s.released(ctx, r.GetGroup(), r.GetName()), nil
}

func (s *Service) assessCloseSuspicion(ctx context.Context, r *adminv1.CloseSuspicionRequest) ([]*adminv1.Consequence, error) {
	_, all := s.router.target.suspicionsOf(redoubt.GroupID(r.GetGroup()))
	if found := all.Find(r.GetNumber()); found != nil && r.GetFalseAlarm() {
		return s.released(ctx, r.GetGroup(), found.PinName()), nil
	}
	return nil, nil
}

// released describes the end of an operator's pin, if the group has one with this name.
func (s *Service) released(ctx context.Context, group, name string) []*adminv1.Consequence {
	t := s.router.target
	p, ok := operatorPin(t.Node.Catalog(), group, name)
	if !ok {
		return nil
	}
	text := fmt.Sprintf("the pin %s of %s would be removed, and retention ", name, events.Name(p.By))
	point := fmt.Sprintf("recovery point %s, written at %s", p.Position, nanosText(p.Time))
	c := loss(admin.KindIrreversible, fmt.Sprint("pin ", group, " ", p.Position), text+"would delete "+point, "")
	if t.staysWithout(ctx, redoubt.GroupID(group), p) {
		c = notice(text + "may later delete " + point)
	}
	c.Group, c.Count, c.Oldest = group, 1, admin.FromNanos(p.Time)
	return s.undoable([]*adminv1.Consequence{c})
}

// staysWithout reports whether retention is known to keep the point of a pin for now without that pin.
func (t *Target) staysWithout(ctx context.Context, id redoubt.GroupID, pin timeline.Pin) bool {
	c, history := t.Node.Catalog(), t.Store.History()
	g, _ := c.Group(id)
	kept, now := c.Retention(id).Policy, history.Clock(&g)
	if pin.Time >= now-int64(kept.Every) {
		return true
	}
	past, _ := c.Timeline(id)
	past.Pins = slices.DeleteFunc(slices.Clone(past.Pins), func(p timeline.Pin) bool { return p.Name == pin.Name })
	keep, _ := past.Keep(kept, now, history.Times(ctx, &g)) // After an error, nothing is known to stay.
	return slices.ContainsFunc(keep[pin.Position.Epoch], func(k timeline.Staying) bool { return k.Position == pin.Position })
}

func (s *Service) assessPutPolicy(ctx context.Context, r *adminv1.PutPolicyRequest) ([]*adminv1.Consequence, error) {
	_, changes, err := s.router.target.Policies.Put(ctx, r.GetText(), r.GetReplaces(), store.Order{DryRun: true})
	return s.policyEdit(ctx, policyChanges(changes), r.GetShorten()), err
}

func (s *Service) assessDeletePolicy(ctx context.Context, r *adminv1.DeletePolicyRequest) ([]*adminv1.Consequence, error) {
	out, err := s.DeletePolicy(ctx, &adminv1.DeletePolicyRequest{Name: r.GetName(), DryRun: true})
	return s.policyEdit(ctx, out.GetChanges(), r.GetShorten()), err
}

func (s *Service) assessLabelHost(ctx context.Context, r *adminv1.LabelHostRequest) ([]*adminv1.Consequence, error) {
	dryRun := proto.CloneOf(r)
	dryRun.DryRun = true
	out, err := s.LabelHost(ctx, dryRun)
	return s.policyEdit(ctx, out.GetChanges(), r.GetShorten()), err
}

func (s *Service) assessAcceptPolicy(ctx context.Context, r *adminv1.AcceptPolicyRequest) ([]*adminv1.Consequence, error) {
	changes, err := s.router.target.Policies.Accept(ctx, r.GetGroups(), true)
	all := policyChanges(changes)
	return slices.Concat(s.policyShortenings(ctx, all), s.policyWeakenings(all)), err
}

func (s *Service) assessEditPolicies(ctx context.Context, r *adminv1.EditPoliciesRequest) ([]*adminv1.Consequence, error) {
	changes, _, err := s.router.target.editPolicies(ctx, r.GetEdits(), store.Order{DryRun: true})
	return s.policyEdit(ctx, policyChanges(changes), r.GetShorten()), err
}

// policyWeakenings describes the weaker protection that follows from changes, other than a shorter retention.
func (s *Service) policyWeakenings(changes []*adminv1.PolicyChange) (list []*adminv1.Consequence) {
	for _, clause := range store.DescribeWeakenings(slices.DeleteFunc(weakenings(changes), store.Change.Shortens)) {
		list = append(list, notice("this would "+clause))
	}
	return s.undoable(list)
}

// policyEdit describes a change of policies or labels. The flag shorten is the request's own
// acceptance, without which the handler refuses to shorten a retention.
func (s *Service) policyEdit(ctx context.Context, changes []*adminv1.PolicyChange, shorten bool) []*adminv1.Consequence {
	if !shorten && slices.ContainsFunc(changes, (*adminv1.PolicyChange).GetShortens) {
		return nil
	}
	return slices.Concat(forced(s.policyShortenings(ctx, changes)), s.policyWeakenings(changes), s.policyLocks(ctx, changes), revokedByPolicy(changes))
}

func (s *Service) policyShortenings(ctx context.Context, changes []*adminv1.PolicyChange) (list []*adminv1.Consequence) {
	var uncounted []string
	counted := 0
	for _, change := range changes {
		if !change.Shortens {
			continue
		}
		to, err := timeline.ParsePolicy(change.To)
		if err != nil || counted == maxGroupsCounted {
			uncounted = append(uncounted, change.Group+" "+change.To)
			continue
		}
		counted++
		list = append(list, s.router.target.shortened(ctx, redoubt.GroupID(change.Group), to)...)
	}
	if len(uncounted) > 0 {
		list = append(list, loss(admin.KindIrreversible, "retention "+strings.Join(uncounted, " "),
			"the retention of "+countOf(uint64(len(uncounted)), "more group")+" would be shortened", "--dry-run lists them"))
	}
	return s.undoable(list)
}

func (s *Service) policyLocks(ctx context.Context, changes []*adminv1.PolicyChange) (list []*adminv1.Consequence) {
	for _, change := range changes {
		period, _ := timeline.ParseSpan(change.To) // empty means no lock
		before, _ := timeline.ParseSpan(change.From)
		if change.Key != policy.KeyRetentionLock || period <= before {
			continue
		}
		if len(list) == maxGroupsCounted {
			return append(list, notice("more groups would be locked; --dry-run lists them"))
		}
		cost, err := s.lockCost(ctx, change.Group, change.To)
		if err != nil {
			cost = []*adminv1.Consequence{notice(fmt.Sprintf("the policy asks to lock group %s for %s, but: %s", change.Group, change.To, errtext.Describe(err)))}
		}
		list = append(list, cost...)
	}
	return list
}

// revokedByPolicy names the NBD clients that a policy no longer lists. It is a notice, because only
// the hosts know which of them are connected. A list stays in force when no policy sets one.
func revokedByPolicy(changes []*adminv1.PolicyChange) []*adminv1.Consequence {
	var names []string
	for _, change := range changes {
		if change.Key == keyClients && change.To != "" && change.NoEffect == "" {
			names = append(names, notListed(strings.FieldsFunc(change.From, isListSeparator), change.To)...)
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	return []*adminv1.Consequence{notice("these NBD clients would lose their access, and be disconnected: " + strings.Join(slices.Compact(names), ", "))}
}
