package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/demo"
)

func demoCommand(a *app) *cobra.Command {
	var o demo.Options
	var showcase bool
	local := &localConsole{app: a}
	c := &cobra.Command{
		Use:   "demo",
		Short: "protect, fail over and fail back with real programs on loopback",
		Long: `demo starts one source and three master targets as processes on this host, in a
folder of their own, protects two disks, kills what can be killed, fails over to
several points, comes back, and judges every disk by its hash against a model
that it keeps outside of Redoubt. It exits non-zero at the first thing that does
not hold. It needs redoubtd beside redoubt, and e2fsprogs; as root with FUSE it
mounts the protected file system.

With --relay the writes go through a relay, which is killed, returns, and holds
them while the secondary is away.

With --console it keeps a site with four groups running until Ctrl-C, and opens
the web console on it.`,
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
	f.StringVar(&o.BinDir, "bin", "", "folder of redoubt and redoubtd; default: where this program is")
	f.StringVar(&o.WorkDir, "dir", "", "folder to work in; default: a new one that is removed afterwards")
	f.BoolVar(&o.Keep, "keep", false, "leave the folder behind")
	f.Uint64Var(&o.Seed, "seed", 0, "seed of the workload; 0: from the clock")
	f.BoolVar(&o.Relay, "relay", false, "put a relay between the source and the secondary site")
	f.BoolVar(&showcase, "console", false, "keep a site running, and open the web console on it")
	local.flags(c)
	return c
}

// demo serves the console of a site that runs as long as it does.
func (l *localConsole) demo(ctx context.Context, o demo.Options) error {
	fmt.Fprintln(l.err, "Starting one source and three master targets, and protecting four groups…")
	s, err := demo.OpenShowcase(ctx, o)
	if err != nil {
		return err
	}
	defer s.Close()
	l.socket = s.Targets[0].AdminSocket()
	fmt.Fprintf(l.err, "Commands reach this site, too: redoubt --socket %s status\n", l.socket)
	return l.run(ctx)
}
