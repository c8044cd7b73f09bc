package service

import (
	"context"
	"errors"
	"fmt"
	"time"

	"connectrpc.com/connect"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/safeguard/requests"
	"github.com/redoubt-dr/redoubt/policy"
	"github.com/redoubt-dr/redoubt/policy/store"
	"github.com/redoubt-dr/redoubt/timeline"
)

// This file delays the shortening of retention. Whatever a change lengthens takes effect at once.

func guardSetRetention(ctx context.Context, c *guardedCall) (connect.AnyResponse, error) {
	q := c.request.(*adminv1.SetRetentionRequest)
	id, key := redoubt.GroupID(q.GetGroup()), "retention/"+q.GetGroup()
	g, _ := c.catalog().Group(id)
	from := c.catalog().Retention(id).Policy
	to, err := timeline.ParsePolicy(q.GetPolicy())
	if losesPoints := err == nil && g.Baseline != 0 && policy.Shortens(from, to); !c.rules.On() || !losesPoints {
		return c.supersede(ctx, key)
	}
	if err := c.site.Policies.Lengthen(ctx, id, to); err != nil {
		return nil, err
	}
	return c.postpone(ctx, c.method, &adminv1.SetRetentionRequest{Group: q.GetGroup(), Policy: to.String()}, requests.Request{
		Summary: fmt.Sprintf("shorten the retention of group %s from %s to %s", id, from, to), Urgent: true, Key: key,
	}, connect.NewResponse(&adminv1.SetRetentionResponse{Policy: to.String()}))
}

// methodDefaultRetention stands for a change of target.retention, which is no call.
const methodDefaultRetention = "SetDefaultRetention"

// watchDefaultRetention stores a request if this node's target.retention would shorten the retention
// of a group. It does so once per start, so that the request can be cancelled. It also cancels the
// request for an earlier value.
func (s *Service) watchDefaultRetention(ctx context.Context) {
	t, key := s.router.target, "default-retention/"+s.status.node.Name
	configured, err := timeline.ParsePolicy(s.status.node.Config.Target.Retention)
	r := requests.Request{Method: methodDefaultRetention, Key: key, Object: events.Site, By: pki.Identity{Role: pki.RoleTarget, Name: s.status.node.Name}.String(), Urgent: true}
	if err == nil {
		r.Subject = map[string]string{"policy": configured.String()}
		r.Summary = fmt.Sprintf("shorten the default retention to %s, as target.retention says", configured)
	}
	r.Digest = digestOf(&r)
	checked := false
	for range uptime.Aligned(ctx, 10*time.Second) {
		c := t.Node.Catalog()
		rules, err := requests.GetSettings(c)
		if err != nil || !rules.On() {
			continue
		}
		round, cancel := context.WithTimeout(ctx, 10*time.Second)
		if !checked && t.Node.Barrier(round) == nil {
			_, err = s.requestStore.CancelAll(round, func(old *requests.Request) bool { return old.Key == key && old.Digest != r.Digest }, r.By, "target.retention was changed again")
			checked = err == nil
		}
		finished := checked && r.Subject == nil
		if checked && !finished && len(shortenedByDefault(c, configured)) > 0 {
			r.Delay, r.NeedsApproval = rules.Delay, len(rules.Approvers) > 0
			_, err = s.requestStore.Submit(round, r)
			finished = err == nil
		}
		if cancel(); finished {
			return
		}
	}
}

// shortenedByDefault returns the groups that follow the default, and would lose points under p.
func shortenedByDefault(c *catalog.Catalog, p timeline.Policy) (ids []redoubt.GroupID) {
	for _, g := range c.Groups() {
		if k := c.Retention(g.ID); !k.Set && k.Clock != 0 && policy.Shortens(k.Policy, p) {
			if allotted, err := store.Allotted(c, &g); allotted == nil && err == nil {
				ids = append(ids, g.ID)
			}
		}
	}
	return ids
}

func applyDefaultRetention(s *Service, ctx context.Context, r *requests.Request) error {
	p, err := timeline.ParsePolicy(r.Subject["policy"])
	if err != nil {
		return err
	}
	node := s.router.target.Node
	for _, id := range shortenedByDefault(node.Catalog(), p) {
		_, failed := node.Propose(ctx, catalog.SetPolicy{Group: id, Policy: p, Default: true})
		err = errors.Join(err, failed)
	}
	return err
}
