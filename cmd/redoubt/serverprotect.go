package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/doctor"
	"github.com/redoubt-dr/redoubt/internal/server/protect"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

func serverCheckCommand(a *app) *cobra.Command {
	var exclude []string
	c := &cobra.Command{
		Use: "check", Short: "check that this server can be protected, and that its copy would boot", Args: args(),
		Long: `Run it as root on the server, even before it has joined a site. It tests the kernel's tracking of
writes, and examines the initramfs, the names of network interfaces and disks, LVM's filters, the
UEFI loader, encrypted volumes and cloud-init. It changes nothing, and exits with status 4 if it finds
a problem. On a protected server, the daemon repeats these checks after each boot and daily.

It also lists the static addresses, and the other files in /etc that contain one. Address rules do not
change those files in the copy.`,
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			h, err := a.thisServer(c, false)
			if err != nil {
				return err
			}
			p, err := h.Check(c.Context(), exclude)
			if err != nil {
				return err
			}
			return cmp.Or(a.show(p, func(w io.Writer) { fmt.Fprintf(w, "problems found: %d\n", len(p.Problems)) }), p.Err())
		}),
	}
	excludeDisksFlag(c, &exclude)
	return c
}

func excludeDisksFlag(c *cobra.Command, exclude *[]string) {
	c.Flags().StringSliceVar(exclude, "exclude", nil, "leave these `DISKS` unprotected, such as sdb,sdc; earlier exclusions stay, unless the list has the word none")
}

const serverNextSteps = `next, at the secondary site:
  choose the copy's network:  redoubt vm map --group %[1]s 'network.*=bridge:BRIDGE'
  test that the copy boots:   redoubt failover test %[1]s --screenshot %[1]s.png
  read how to fail back:      redoubt server rescue-image --help
`

func serverProtectCommand(a *app) *cobra.Command {
	var o protect.Options
	var g groupFlags
	var yes bool
	var host string
	c := &cobra.Command{
		Use: "protect", Short: "protect all disks of this server while it runs", Args: args(),
		Long: `Run it as root on a host that has joined a site. It needs no reboot and no kernel module.

The command shows the disks and the problems that redoubt server check finds, asks before it fixes
them, and returns when the first copy has started. Run it again after adding or removing a disk,
or to change the interval or the exclusions. redoubt status shows the state of the protection.

` + aboutRemoteServers,
		RunE: a.runE(func(c *cobra.Command, _ []string) (err error) {
			if o.Labels, err = assignments(c, g.labels); err != nil {
				return err
			}
			if c.Flags().Changed("host") {
				return a.protectServerRemotely(c, host, o, yes)
			}
			return a.atServer(c, yes, func(h *protect.Host) error {
				p, err := h.Protect(c.Context(), o)
				if err != nil {
					return err
				}
				return a.show(p, func(w io.Writer) {
					switch {
					case o.DryRun:
						h.Say("the server would be protected in group %s; nothing was changed", p.Group)
						return
					case o.Wait:
						h.Say("the server is protected in group %s, and has a recovery point", p.Group)
					default:
						h.Say("the server is in group %[1]s; to see when it has a recovery point, run redoubt status %[1]s", p.Group)
					}
					fmt.Fprintf(w, serverNextSteps, p.Group)
				})
			})
		}),
	}
	f := c.Flags()
	excludeDisksFlag(c, &o.Exclude)
	g.declareLabels(c)
	f.StringVar(&o.Group, "group", "", "`NAME` of the group (default: the host's name)")
	f.StringVar(&o.Interval, "interval", "", "the `TIME` between two recovery points (default: as before, or as the site's policy says, or else 5s)")
	f.BoolVar(&yes, "yes", false, "apply the fixes, accept the other problems and remove missing disks without asking")
	f.BoolVar(&o.NoFix, "no-fix", false, "leave the boot configuration as it is, even if the copy would not boot")
	f.BoolVar(&o.Claim, "claim", false, "declare that this computer replaces the protected one, for example after a change of the motherboard")
	f.BoolVar(&o.DryRun, "dry-run", false, "only show the disks, the problems and their fixes")
	f.StringVar(&host, "host", "", "ask the daemon of this `HOST` to protect its server")
	f.BoolVar(&o.Wait, "wait", false, "wait for the first recovery point")
	return c
}

func serverReleaseCommand(a *app) *cobra.Command {
	var o protect.ReleaseOptions
	var yes bool
	var host string
	c := &cobra.Command{
		Use: "release", Short: "stop protecting this server", Args: args(),
		Long: `Run it as root on the server. It deletes the group on this host, and removes the tracking and the
check at boot. The recovery points stay at the secondary site. The boot fixes stay in place, except
that a future initramfs no longer gets the drivers of all disk controllers.

On a recovered copy, a clone or a server that has failed over, the group is left as it is. After a
confirmation, the computer gives up the server's identity, and redoubtd is disabled on it.

` + aboutRemoteServers + " A copy, a clone or a server that has failed over can be released only locally.",
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			if c.Flags().Changed("host") {
				return a.releaseServerRemotely(c.Context(), host, o.DryRun)
			}
			return a.atServer(c, yes, func(h *protect.Host) error {
				r, err := h.Release(c.Context(), o)
				if err != nil {
					return err
				}
				return a.show(r, func(w io.Writer) {
					if o.DryRun {
						fmt.Fprintln(w, "nothing was changed")
					} else if r.Local {
						fmt.Fprintf(w, "this computer has left the site; before it joins under a name of its own, remove %s, %s and %s\n", config.DefaultPath, h.Config.Identity, h.Config.DataDir)
					} else {
						fmt.Fprintf(w, "the server is no longer protected; the recovery points of group %s stay at the secondary site\n", r.Group)
					}
				})
			})
		}),
	}
	c.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	c.Flags().BoolVar(&o.DryRun, "dry-run", false, "only show what would be done")
	c.Flags().StringVar(&host, "host", "", "ask the daemon of this `HOST` to release its server")
	return c
}

// thisServer returns this computer without its daemon. It has no configuration if it has not joined a site.
func (a *app) thisServer(c *cobra.Command, yes bool) (*protect.Host, error) {
	var found doctor.Visit
	a.findConfig(&found, "")
	_, isNode := localDaemons()
	_, err := os.Stat(found.ConfigPath)
	switch {
	case found.ConfigPath == "":
		return nil, usage(c, "run the command on the server, without --server or --socket", "the command works only with the daemon that %s configures", config.DefaultPath)
	case os.Geteuid() != 0:
		return nil, &redoubt.Error{Op: "examine this server", Err: fmt.Errorf("only root can read its disks: %w", redoubt.ErrDenied), Hint: "run the command with sudo"}
	case isNode && c.Name() != "release":
		return nil, protect.ErrNode
	case found.ConfigErr != nil && !errors.Is(err, fs.ErrNotExist):
		return nil, found.ConfigErr
	}
	return &protect.Host{Operator: &serverOperator{moveReport{app: a}, yes}, Installer: protect.Local(), Config: found.Config, Timeout: a.timeout}, nil
}

// atServer runs do with this computer and its daemon.
func (a *app) atServer(c *cobra.Command, yes bool, do func(*protect.Host) error) error {
	h, err := a.thisServer(c, yes)
	if err != nil {
		return err
	} else if h.Config == nil {
		return &redoubt.Error{Op: c.Name() + " this server", Err: fmt.Errorf("this computer has not joined a site: %w", redoubt.ErrState), Hint: "run redoubt join TOKEN"}
	}
	daemon, err := a.dial()
	if err != nil {
		return err
	}
	defer daemon.Close()
	defer h.Warn() // erases the line of progress
	h.Daemon = daemon
	return do(h)
}

// serverOperator is a protect.Operator. A script agrees only with --yes.
type serverOperator struct {
	moveReport
	yes bool
}

func (o *serverOperator) Agrees(ctx context.Context) bool {
	if o.yes || !o.interactive() {
		return o.yes
	}
	fmt.Fprint(o.err, "Type yes to continue: ")
	return readAnswer(ctx) == "yes"
}
