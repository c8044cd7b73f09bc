package service

import (
	"context"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// setupTime is for how long after its start a new node makes calls wait until it is set up. After
// that, a call gets the error that says what the node lacks.
const setupTime = time.Minute

// awaitSetup lets a command follow "site init" or "join" at once. Such a node answers before the
// site has committed its keys and first settings, before it is in the list of nodes, or before
// another node has shared the keys.
func (r *router) awaitSetup(ctx context.Context) error {
	for r.target.beingSetUp() && time.Since(r.started) < setupTime {
		if err := uptime.Sleep(ctx, quorumPoll); err != nil {
			return err
		}
	}
	return nil
}

func (t *Target) beingSetUp() bool {
	if t.NewSite == nil {
		return t.Node.LogEndAtStart() == 0 && t.Keys != nil && t.Keys.Awaited()
	}
	select {
	case <-t.NewSite:
		_, registered := t.Node.Catalog().Node(t.Node.ID())
		return !registered
	default:
		restartedAlone := t.Node.LogEndAtStart() > 0 && t.Node.Quorum().Lost
		return !restartedAlone && t.Node.Founding() == "" && t.Keys.Status().Problem == nil // Otherwise an operator must act.
	}
}
