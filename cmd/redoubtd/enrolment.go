package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/enrol"
)

// followSite keeps this daemon's certificates as the secondary site wants them.
func followSite(n *node, tgt *targetRole) (stop func() error) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	agent := &enrol.Agent{Credentials: n.cred, Logger: n.log}
	if tgt != nil {
		agent.Registrar = tgt.registrar
		wg.Go(func() { tgt.registrar.Run(ctx, n.log) })
	} else {
		agent.Targets = n.cfg.Source.Targets
	}
	wg.Go(func() { agent.Run(ctx) })
	return func() error {
		cancel()
		wg.Wait()
		return nil
	}
}

// foundedBefore keeps a node that has founded its site alone from doing so a second time: it
// has no other founder to ask, but its identity knows of the site.
func foundedBefore(n *node, dir string) error {
	told := n.cred.Trust()
	files, err := os.ReadDir(dir)
	if gone := errors.Is(err, fs.ErrNotExist) || err == nil && len(files) == 0; !gone || len(n.cfg.Target.Bootstrap) != 1 || len(told.Nodes) == 0 && told.Lost == nil {
		return nil
	}
	return &redoubt.Error{Op: "start cluster node", Object: n.cfg.Name, Err: fmt.Errorf("it has founded a site, and %s has no log: %w", dir, redoubt.ErrNotFound),
		Hint: "is data_dir the right one, and mounted? if it is lost, delete the configuration and " + n.cfg.Identity + ", and join under a new name, or found another site"}
}
