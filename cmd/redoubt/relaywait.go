package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// firstReports is how long after its start a node has heard the relays that reach it.
const firstReports = 20 * time.Second

// relayWait lets relays deliver the writes of a lost host before a failover, so that the production
// disks have them. Writes that arrive later become a branch.
type relayWait struct {
	*app
	limit time.Duration
}

func (r *relayWait) flag(c *cobra.Command) {
	c.Flags().DurationVar(&r.limit, "wait-for-relay", 0, "before an unplanned failover, wait up to this long for relays to deliver their writes, which otherwise become a branch; on timeout, exit with 5 and change nothing")
}

// before waits for the relays of these groups if the flag says so. Otherwise it returns what they hold.
func (r *relayWait) before(ctx context.Context, groups ...string) (left []string, _ error) {
	if r.limit > 0 {
		return nil, r.wait(ctx, groups)
	}
	st, _ := r.look(ctx, groups) // the failover itself says what is wrong
	return leftAtRelays(st), nil
}

// wait returns when each relay has reported again, and all that it had then is committed.
func (r *relayWait) wait(ctx context.Context, groups []string) error {
	var began time.Time // by the node's clock
	start := time.Now()
	for ctx, w := range r.poll(ctx, "the relay of "+strings.Join(groups, ", "), "", 200*time.Millisecond) {
		st, err := r.look(ctx, groups)
		if err != nil {
			return err
		}
		now := st.GetNode().GetNow().AsTime()
		if began.IsZero() {
			began = now
		}
		open := func(b *adminv1.Backlog) bool { return b.Writes > 0 || !b.GetHeard().AsTime().After(began) }
		unknown := withoutRelay(st)
		uninformed := len(unknown) > 0 && now.Sub(st.GetNode().GetStarted().AsTime()) < firstReports
		if !uninformed && !slices.ContainsFunc(st.Groups, func(g *adminv1.Group) bool { return slices.ContainsFunc(g.GetWay().GetBacklogs(), open) }) {
			r.warn(unknown)
			return nil
		}
		why := "the relay has not reported its status"
		if left := leftAtRelays(st); len(left) > 0 {
			why = strings.Join(left, "; ")
		}
		if time.Since(start) >= r.limit {
			return &redoubt.Error{Op: "wait for the relay of", Object: strings.Join(groups, ", "), Err: fmt.Errorf("timed out after %s: %s: %w", r.limit, why, redoubt.ErrUnavailable),
				Hint: "nothing was changed; try again with a longer --wait-for-relay, or fail over without --wait-for-relay"}
		}
		w.report("%s", why)
	}
	return context.Cause(ctx)
}

// look returns the secondary's status of these groups.
func (r *relayWait) look(ctx context.Context, groups []string) (*adminv1.GetStatusResponse, error) {
	st, err := ask(ctx, r.app, (*admin.Client).GetStatus, &adminv1.GetStatusRequest{})
	if err == nil {
		st.Groups = slices.DeleteFunc(st.Groups, func(g *adminv1.Group) bool { return g.Role != states.RoleTarget || !slices.Contains(groups, g.Id) })
	}
	return st, err
}

// withoutRelay says for which groups there is nothing to wait for, as far as the node knows.
func withoutRelay(st *adminv1.GetStatusResponse) (out []string) {
	for _, g := range st.GetGroups() {
		if g.Way == nil {
			out = append(out, fmt.Sprintf("node %s has had no report from a relay of group %s since it started, so the failover does not wait for one", st.GetNode().GetName(), g.Id))
		}
	}
	return out
}

func leftAtRelays(st *adminv1.GetStatusResponse) (out []string) {
	for _, g := range st.GetGroups() {
		out = append(out, admin.LeftAtRelays(g)...)
	}
	return out
}
