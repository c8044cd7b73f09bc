package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/demo"
)

func demoCommand(a *app) *cobra.Command {
	var o demo.Options
	var showcase bool
	local := &localConsole{app: a}
	c := &cobra.Command{
		Use:   "demo",
		Short: "demonstrate protection, failover and failback on this computer",
		Long: `With --console, it runs a small site on this computer and guides you through three tasks in the
browser: get a deleted file back, fail over, and recover from ransomware. It needs no root, and
Ctrl-C removes its temporary directory.

Otherwise, it starts one host and three nodes, protects two disks, kills daemons, fails
over to several recovery points and fails back. It compares each disk with an independent record
of all writes, and stops at the first mismatch. It needs redoubtd and e2fsprogs. As root with
FUSE, it also mounts the protected file system.`,
		Args: args(),
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			if o.BinDir == "" {
				self, err := os.Executable()
				if err != nil {
					return err
				}
				o.BinDir = filepath.Dir(self)
			}
			if showcase {
				return local.demo(c.Context(), o)
			}
			o.Out, o.JSON = a.out, a.json
			return demo.Run(c.Context(), o)
		}),
	}
	f := c.Flags()
	f.StringVar(&o.BinDir, "bin", "", "`DIR` that holds redoubt and redoubtd (default: this program's directory)")
	f.StringVar(&o.WorkDir, "dir", "", "work in `DIR` (default: a temporary directory)")
	f.BoolVar(&o.Keep, "keep", false, "keep the temporary directory afterwards")
	f.Uint64Var(&o.Seed, "seed", 0, "random seed of the workload (default: from the clock)")
	f.BoolVar(&o.Relay, "relay", false, "replicate through a relay, and demonstrate outages of the relay and the secondary site")
	f.BoolVar(&showcase, "console", false, "run a site with four groups until Ctrl-C, and open its web console with guided tasks")
	local.flags(c)
	return c
}

// demo serves the console of a site that runs as long as it does.
func (l *localConsole) demo(ctx context.Context, o demo.Options) error {
	if !signal.Ignored(syscall.SIGHUP) { // Closing the terminal cleans up too, except under nohup.
		var stop context.CancelFunc
		ctx, stop = signal.NotifyContext(ctx, syscall.SIGHUP)
		defer stop()
	}
	o.Out = l.err
	s, err := demo.OpenGuided(ctx, o)
	if err != nil {
		return err
	}
	defer s.Close()
	l.server, l.identity = s.Guest()
	l.socket, l.demoRoutes = "", s.Routes
	fmt.Fprintf(l.err, "You can also run commands on this site: redoubt --socket %s status\n", s.Targets[0].AdminSocket())
	return l.run(ctx)
}
