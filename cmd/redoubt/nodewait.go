package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// waitNode polls until done accepts the node, which is nil while the cluster
// knows none of this name, and says every two seconds how far it is. The
// state is in the cluster, so a wait that is interrupted stops nothing;
// --timeout bounds each call, not the wait.
func (a *app) waitNode(ctx context.Context, name string, done func(*adminv1.ClusterNode) (bool, string)) (*adminv1.ClusterNode, error) {
	var estimate estimator
	var most uint64 // shards that the node has had
	for ctx, w := range a.poll(ctx, "node "+name, "", 500*time.Millisecond) {
		st, err := ask(ctx, a, (*admin.Client).GetStatus, &adminv1.GetStatusRequest{})
		if err != nil {
			return nil, err
		}
		n := findNode(st, name)
		ok, progress := done(n)
		if ok {
			return n, nil
		}
		most = max(most, n.GetShards())
		if left := estimate.left(work{done: most - n.GetShards(), total: most}, time.Now()); left > 0 {
			progress += "; about " + span(left) + " left"
		}
		if n.GetNeededSegments() > 0 && n.State != states.NodeRemoved {
			progress = fmt.Sprintf("the node is not responding, and %d segments cannot be rebuilt without it; %s", n.NeededSegments, health.NeededNodeHint)
		}
		for _, g := range st.Groups {
			if p := g.GetProduction(); p.GetNode() == name {
				progress += leavingNote(n, g)
			}
		}
		w.report("%s", progress)
	}
	return nil, ctx.Err()
}

// leavingNote returns a clause about a group whose production disks are still on node n.
func leavingNote(n *adminv1.ClusterNode, g *adminv1.Group) string {
	note := moveNote(g.Production)
	if !n.GetAlive() && g.Production.Standby == "" {
		note = "the production disks cannot move while the node is down; start it, or run redoubt failover unplanned " + g.Id
	}
	if note == "" {
		return ""
	}
	return "; " + g.Id + ": " + note
}

func findNode(st *adminv1.GetStatusResponse, name string) *adminv1.ClusterNode {
	for _, n := range st.Cluster {
		if n.Id == name {
			return n
		}
	}
	return nil
}

// drained accepts a node that has nothing left, or that stays after all.
func drained(n *adminv1.ClusterNode) (bool, string) {
	if n == nil || n.State != states.NodeDraining || len(n.Holds) == 0 {
		return true, ""
	}
	return false, fmt.Sprintf("the node cannot leave yet because it still has %s; %d shards are being moved", strings.Join(n.Holds, ", "), n.ShardsGoing)
}

// gone accepts a node of which nothing is left.
func gone(n *adminv1.ClusterNode) (bool, string) {
	switch {
	case n == nil, n.Self && n.State == states.NodeRemoved: // A removed node shuts down.
		return true, ""
	case n.State == states.NodeRemoved && n.Shards > 0 && n.Shards == n.NeededSegments: // They were given up.
		return true, ""
	case n.Shards > 0:
		return false, fmt.Sprintf("%d shards are still assigned to the node; %d are being moved", n.Shards, n.ShardsGoing)
	case len(n.Holds) > 0:
		return false, "the node cannot leave yet because it still has " + strings.Join(n.Holds, ", ")
	}
	return false, "the node is leaving the cluster"
}
