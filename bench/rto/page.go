package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"time"

	"github.com/redoubt-dr/redoubt/admin"
	"github.com/redoubt-dr/redoubt/demo/site"
)

const year = 365 * 24 * time.Hour

// measurePage runs the daemons on the generated folders, and has Chromium open the group's page.
func measurePage(ctx context.Context, s *site.Site) error {
	defer s.Close()
	n := s.Targets[0]
	if err := s.ServeConsole(n); err != nil {
		return err
	}
	for _, n := range s.Targets {
		if err := n.Start(); err != nil {
			return err
		}
	}
	c, err := admin.Dial("unix:"+n.AdminSocket(), nil)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := awaitLeader(ctx, c, len(s.Targets)); err != nil {
		return fmt.Errorf("%w; log of %s:\n%s", err, n.Name, n.LogTail(10))
	}
	cmd := exec.CommandContext(ctx, "bash", "scripts/console.sh", "test", "--config", "e2e/year.config.ts")
	cmd.Env = append(os.Environ(), "SITE_BIN="+s.BinDir, "SITE_DIR="+s.Dir, "SITE_CONSOLE=http://"+n.Console)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	return cmd.Run()
}
