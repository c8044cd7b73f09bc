package service

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/plan"
)

// planSite does to groups and nodes what runs of recovery plans say, through the same
// calls that operators make: plan_move.go moves a group, the rest is here.
type planSite struct {
	*secondary
	peers     *peers
	router    *router
	failovers *failovers
	tests     *tests
	scripts   *scripts
}

var _ plan.Site = planSite{}

// Close implements plan.Site.
func (p planSite) Close(ctx context.Context, m plan.Move) (string, error) {
	ctx = p.accepting(forRun(ctx, m), acceptedByUndos, m)
	if m.Kind == catalog.RunTest {
		return p.closeTests(ctx, m)
	}
	g, err := p.group(ctx, m.Group)
	switch {
	case err != nil:
		return "", err
	case g.Epoch <= m.Before:
		return "nothing to undo: the group was not failed over", nil
	case g.State != catalog.StateFailoverCommitPending:
		return "not undone, because the group is in state " + g.State.String(), nil
	case !ownsFailover(m, g, p.target.Node.Catalog().Jobs(g.ID)): // a cancel would give up the writes of a production that others began
		return "the group stays failed over, because its current failover was started outside this plan run", nil
	}
	r, err := ask(ctx, p.router, "CancelFailover", &adminv1.CancelFailoverRequest{Group: string(m.Group)}, p.failovers.CancelFailover)
	if err != nil {
		return "", withRetryHint(err, "cancel the failover of", m, "redoubt failover cancel "+string(m.Group))
	}
	return fmt.Sprintf("moved the group back to %s in epoch %d", r.Writer, r.Epoch), nil
}

// closeTests ends what the run opened of the group: on its node, or on all nodes
// if it was begun more than once, because it may have been on another one then.
func (p planSite) closeTests(ctx context.Context, m plan.Move) (string, error) {
	req := &adminv1.CleanupTestRequest{Group: string(m.Group), Label: m.Run}
	var note []string
	var errs []error
	for _, n := range p.target.Node.Catalog().Nodes() {
		if m.Attempt == 1 && n.ID != m.Node {
			continue
		}
		r, err := p.cleanupAt(ctx, n.ID, req)
		if err != nil {
			err = &redoubt.Error{Op: "clean up the test failover on node", Object: string(n.ID), Err: err, Hint: "restart the node or remove it; the cleanup then continues"}
			errs = append(errs, withRetryHint(err, "clean up the test failover of", m, "redoubt failover cleanup "+string(m.Group)))
			continue
		}
		note = append(note, r.Ids...)
	}
	return strings.Join(note, " "), errors.Join(errs...)
}

func (p planSite) cleanupAt(ctx context.Context, node redoubt.NodeID, req *adminv1.CleanupTestRequest) (*adminv1.CleanupTestResponse, error) {
	ctx, cancel := p.while(ctx, node)
	defer cancel()
	c, err := p.peers.node(ctx, node)
	if err != nil {
		return nil, err
	}
	if c == nil {
		return ask(ctx, p.router, "CleanupTest", req, p.tests.CleanupTest)
	}
	defer c.Close()
	r, err := c.CleanupTest(ctx, req)
	return r, why(ctx, err)
}

// Script implements plan.Site.
func (p planSite) Script(ctx context.Context, sc plan.Script) (plan.Output, error) {
	if sc.Node == redoubt.NodeID(p.node.Name) {
		return p.scripts.runScript(ctx, sc)
	}
	ctx, cancel := p.while(ctx, sc.Node)
	defer cancel()
	r, err := callDaemon(ctx, p.peers, sc.Node, 0, client.RunPlanScript, &adminv1.RunPlanScriptRequest{Run: sc.Run, Step: sc.Step, Script: sc.Name, Args: sc.Args, Env: sc.Env,
		Limit: durationpb.New(sc.Limit), Leave: sc.Leave})
	if err != nil {
		return plan.Output{}, why(ctx, err)
	}
	out := plan.Output{Tail: r.Output, Bytes: r.OutputBytes, Digest: r.OutputSha256}
	if r.Error != "" {
		err = &redoubt.Error{Op: "run a script on " + string(sc.Node), Err: redoubt.NewRemoteError(r.Error, redoubt.ErrScript), Hint: r.Hint}
	}
	return out, err
}

// nodeSilent is how long a node may be silent that carries out a call. A source
// is no node of the cluster: there the connection alone tells.
const nodeSilent = 5 * time.Second

// while returns a context that ends when the node has been dead for a while:
// a call to a host without power would hang until TCP gives up.
func (p planSite) while(ctx context.Context, node redoubt.NodeID) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	if _, ok := p.target.Node.Catalog().Node(node); ok {
		go func() {
			for last := time.Now(); time.Since(last) < nodeSilent; {
				if uptime.Sleep(ctx, nodeSilent/5) != nil {
					return
				}
				if p.target.Node.Alive(node) {
					last = time.Now()
				}
			}
			cancel(&redoubt.Error{Op: "reach node", Object: string(node), Err: redoubt.ErrUnavailable, Hint: "run `redoubt node list` to check whether the node is up"})
		}()
	}
	return ctx, func() { cancel(nil) }
}

// why tells the reason for which a call was given up, if that is known better.
func why(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); err != nil && errors.Is(cause, redoubt.ErrUnavailable) {
		return cause
	}
	return err
}
