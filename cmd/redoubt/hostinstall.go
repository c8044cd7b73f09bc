package main

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/install/push"
	"github.com/redoubt-dr/redoubt/internal/install/setup"
)

// installTokenLife need only last from a token's creation until its host has asked.
const installTokenLife = 10 * time.Minute

// hostInstall is the command line of "host install".
type hostInstall struct {
	push.Installation
	folder, role string
	labels       map[string]string
	parallel     int
	vcenter      guestSelection
}

func hostInstallCommand(a *app) *cobra.Command {
	var h hostInstall
	c := &cobra.Command{
		Use: "install [[USER@]HOST...]", Short: "install Redoubt on hosts over ssh, join them to the site and protect their disks",
		Long: `Run it on a node. With --role source, you can also use --server with an operator's certificate.

ssh must log in without a prompt, as root or as a user with passwordless sudo. If one host
fails, the others continue. Run the command again to complete the remaining steps.

Instead of naming hosts, you can select VMs of vCenter with --vcenter-folder or --vcenter-tag, which imply
--protect-server. VMs that run an unsupported system, are off, report no address or are already protected
are skipped. Use --dry-run to see what would happen, and --exclude or --exclude-tag to leave VMs out.`,
		Args: h.check,
		RunE: a.runE(func(c *cobra.Command, hosts []string) error {
			if err := h.prepare(c.Context(), a); err != nil {
				return err
			}
			if h.vcenter.given() {
				return h.runOnGuests(c, a)
			}
			return h.run(c.Context(), a, hosts)
		}),
	}
	f := c.Flags()
	f.StringVar(&h.folder, "packages", ".", "`DIR` that holds the .deb and .rpm files; they are checked against its SHA256SUMS, if it has one")
	f.StringVar(&h.role, "role", "source", "the `ROLE`: source (protected host), target (secondary node), runner or relay")
	relayFlag(c, (*setup.Relays)(&h.Relays))
	f.StringArrayVar(&h.Protect, "protect", nil, "protect the disk `[NAME=]/PATH` on each host; repeatable")
	f.BoolVar(&h.ProtectServer, "protect-server", false, "protect each whole host with redoubt server protect --yes, which may rebuild its initramfs")
	c.MarkFlagsMutuallyExclusive("protect", "protect-server")
	f.StringVar(&h.Group, "group", "", "`NAME` of the group for these disks, with a single host only (default: the host's name)")
	f.StringToStringVar(&h.labels, "label", nil, "give the hosts the label `KEY=VALUE`; repeatable")
	f.BoolVar(&h.AllowRemoteProtect, "allow-remote-protect", false, "let the secondary site protect the hosts' VMs, their blank disks and those in source.remote_disks (configuration keys source.allow_remote_protect and libvirt.allow_remote_protect)")
	f.BoolVar(&h.Upgrade, "upgrade", false, "replace an older installed version")
	f.BoolVar(&h.DryRun, "dry-run", false, "log in to each host and show what would be done, without changing anything")
	f.IntVar(&h.parallel, "parallel", 10, "number of hosts to install at once")
	f.StringVar(&h.SSHConfig, "ssh-config", "", "ssh configuration `FILE` (default: your own)")
	h.vcenter.flags(c)
	return c
}

func (h *hostInstall) check(c *cobra.Command, hosts []string) error {
	switch {
	case h.vcenter.given() && len(hosts) > 0:
		return usage(c, "install the named hosts with a separate command", "HOST cannot be combined with --vcenter-folder or --vcenter-tag")
	case h.vcenter.given() && (h.role != "source" || len(h.Protect) > 0 || h.Group != ""):
		return usage(c, "each VM is protected as a whole server, in a group that is named after its host", "--role, --protect and --group cannot be used with the VMs of vCenter")
	case !h.vcenter.given() && (h.vcenter.user != "" || h.vcenter.useNames):
		return usage(c, "write the host as USER@HOST", "--ssh-user and --ssh-by-name require --vcenter-folder or --vcenter-tag")
	case !h.vcenter.given() && len(h.vcenter.exclude)+len(h.vcenter.excludeTags) > 0:
		return usage(c, "name only the hosts that you want", "--exclude and --exclude-tag require --vcenter-folder or --vcenter-tag")
	case !h.vcenter.given() && len(hosts) == 0:
		return usage(c, "usage: "+c.UseLine(), "HOST is missing")
	case !pki.Role(h.role).RunsDaemon():
		return usage(c, "set --role to source, target, runner or relay", "unknown role %q", h.role)
	case h.role != "source" && len(h.Protect)+len(h.labels) > 0:
		return usage(c, "install nodes and protected hosts with separate commands", "--protect and --label require --role source")
	case h.role != "source" && len(h.Relays) > 0:
		return usage(c, "omit --relay: a "+h.role+" must reach the nodes directly", "--relay requires --role source")
	case h.role != "source" && h.AllowRemoteProtect:
		return usage(c, "omit --allow-remote-protect", "--allow-remote-protect requires --role source")
	case h.role != "source" && h.ProtectServer:
		return usage(c, "omit --protect-server", "--protect-server requires --role source")
	case h.Group != "" && !h.Protects():
		return usage(c, "give the group's disks with --protect", "--group requires --protect or --protect-server")
	case h.Group != "" && len(hosts) > 1:
		return usage(c, "omit --group to name each group after its host", "--group works with only one host, because group names are unique within a site")
	case h.Group != "" && redoubt.ValidName("group", h.Group) != nil:
		return redoubt.ValidName("group", h.Group)
	case h.parallel < 1:
		return usage(c, "use --parallel 1 to install one host at a time", "--parallel must be at least 1, not %d", h.parallel)
	}
	for _, p := range h.Protect {
		if _, named, _ := strings.Cut(p, "="); !path.IsAbs(p) && !path.IsAbs(named) {
			return usage(c, "give the disk's full path on the hosts, starting with /", "--protect %q is not an absolute path", p)
		}
	}
	for i, host := range hosts {
		if path.IsAbs(host) {
			return usage(c, "repeat --protect for each disk", "%s is a path, not a host name", host)
		}
		if slices.Contains(hosts[:i], host) {
			return usage(c, "list each host once", "host %s is listed twice", host)
		}
	}
	return nil
}

// prepare finds what would fail at every host, before any is touched.
func (h *hostInstall) prepare(ctx context.Context, a *app) (err error) {
	if h.Packages, err = push.OpenPackages(h.folder); err != nil {
		return err
	}
	if err := h.CheckSSH(); err != nil {
		return err
	}
	if h.Timeout = a.timeout; h.DryRun {
		return nil
	}
	h.WithToken = func(ctx context.Context, join func(string) error) error { return h.withToken(ctx, *a, join) }
	return h.WithToken(ctx, func(string) error { return nil })
}

// withToken lends join a token for one host. Each call has its own copy of the app.
func (h *hostInstall) withToken(ctx context.Context, a app, join func(token string) error) error {
	a.json = true // no "working" between the lines of progress
	r, err := ask(ctx, &a, (*admin.Client).CreateToken, &adminv1.CreateTokenRequest{
		Role: h.role, Uses: 1, Ttl: durationpb.New(installTokenLife), Approved: true, Labels: h.labels,
	})
	if err != nil {
		return err
	}
	defer func() { // also after an interrupt; if it fails, the token still expires
		a.timeout = 30 * time.Second
		_, _ = ask(context.WithoutCancel(ctx), &a, (*admin.Client).DeleteToken, &adminv1.DeleteTokenRequest{Id: r.GetId()})
	}()
	return join(r.GetToken())
}

func (h *hostInstall) run(ctx context.Context, a *app, hosts []string) error {
	progress := newInstallProgress(a, hosts, h.Protects())
	results, failed := h.RunAll(ctx, hosts, h.parallel, progress.begin, progress.end)
	if a.json {
		if err := a.printJSON(map[string]any{"hosts": results}); err != nil {
			return err
		}
	}
	return failed
}

// runOnGuests installs the selected VMs of vCenter.
func (h *hostInstall) runOnGuests(c *cobra.Command, a *app) error {
	r, err := a.vcenterMachines(c, &h.vcenter.request)
	if err != nil {
		return err
	}
	excluded, err := h.vcenter.excluded(c, r.Machines)
	if err != nil {
		return err
	}
	g := h.vcenter.choose(r.Machines, excluded)
	if !a.json {
		g.printLeftOut(a)
	}
	h.ProtectServer, h.SkipUnsupported, h.Identify, h.Doubtful = true, true, g.identify, g.doubtful
	progress := newInstallProgress(a, g.hosts, true)
	progress.vmOf = func(host string) string { return g.vms[host].Folder + "/" + g.vms[host].Name }
	results, failed := h.RunAll(c.Context(), g.hosts, h.parallel, progress.begin, progress.end)
	if a.json {
		if err := a.printJSON(map[string]any{"hosts": results, "left_out": g.leftOut}); err != nil {
			return err
		}
	}
	return cmp.Or(failed, g.failure(results))
}
