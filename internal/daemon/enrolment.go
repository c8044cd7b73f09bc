package daemon

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
)

// followSite keeps this daemon's certificates as the secondary site wants them.
func followSite(n *node, tgt *targetRole) (stop func() error) {
	agent := &enrol.Agent{Credentials: n.cred, Direct: n.machine.Dial, Logger: n.log}
	agent.NoRenewal = func() bool { return n.machine.rescue != nil || n.passive() != nil }
	if tgt != nil {
		agent.Registrar = tgt.registrar
	} else if n.cfg.Runner != nil {
		agent.Targets = n.cfg.Runner.Targets
	} else if n.cfg.Source != nil {
		agent.Route = n.tunnels.source
	} else {
		agent.Targets = n.cfg.Relay.Targets
	}
	return inBackground(agent.Run)
}

// enrolHosts has a master target let hosts in.
func (t *targetRole) enrolHosts(n *node) {
	t.registrar = enrol.NewRegistrar(t.node, n.cred, t.keys.PublicKey, n.mux, t.hosts, n.log)
	t.undo.add(inBackground(func(ctx context.Context) { t.registrar.Run(ctx, n.log) }))
}

// foundedBefore keeps a node that has founded its site alone from doing so a second time: it
// has no other founder to ask, but its identity knows of the site.
func foundedBefore(n *node, dir string) error {
	told := n.cred.Trust()
	files, err := os.ReadDir(dir)
	gone := errors.Is(err, fs.ErrNotExist) || err == nil && len(files) == 0
	knowsSite := len(told.Nodes) > 0 || told.Lost != nil
	if !gone || len(n.cfg.Target.Bootstrap) != 1 || !knowsSite {
		return nil
	}
	return &redoubt.Error{Op: "start cluster node", Object: n.cfg.Name, Err: fmt.Errorf("this node has already created a secondary site, but the Raft log in %s is missing: %w", dir, redoubt.ErrNotFound),
		Hint: "check that data_dir is correct and mounted; if its data is lost, delete the configuration and " + n.cfg.Identity + ", then join under a new name or create a new site"}
}
