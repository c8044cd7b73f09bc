package main

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/base/shell"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/vm/move"
)

const aboutMoves = `Run it as root on the VM's host. Ctrl-C cancels the move. After a failure, run the command again
to continue, or add --cancel. The old images are kept until you use --delete-originals.`

func vmProtectCommand(a *app) *cobra.Command {
	var f moveFlags
	var g groupFlags
	var noWait bool
	var host string
	var many move.Selection
	c := &cobra.Command{
		Use: "protect NAME", Short: "protect a VM of this host, even while it runs",
		Args: func(c *cobra.Command, given []string) error {
			if c.Flags().Changed("pool") || c.Flags().Changed("tag") {
				return args()(c, given)
			}
			return args("NAME")(c, given)
		},
		Long: `Moves the disks of a libvirt domain to protected images, updates its definition, and waits for
the first recovery point. Run it again after adding a disk to the VM.

Internal snapshots, incremental backups and tools that read the image files stop working while
the VM is protected. --dry-run lists them.

With --capture snapshot, nothing is moved and those tools keep working. The VM keeps its definition
and disks, and gets one recovery point per --interval. Run the command again to change the interval.

On Proxmox, NAME is the VMID, and capture is always by snapshots. --pool or --tag replaces NAME, and
protects the matching VMs that are on this node now. Run the command on each node.

` + aboutMoves + `

With --host, run it on a node. The host must allow this with libvirt.allow_remote_protect. Its daemon
moves the disks, and continues after Ctrl-C or a restart. The command does not wait for a recovery point.`,
		RunE: a.runE(func(c *cobra.Command, args []string) (err error) {
			if f.Labels, err = assignments(c, g.labels); err != nil {
				return err
			}
			if f.Settings, err = assignments(c, g.settings); err != nil {
				return err
			}
			if len(args) == 0 {
				return a.protectMany(c, many, f, noWait)
			} else if host != "" {
				return a.moveRemotely(c, host, args[0], f, noWait)
			}
			return a.moveMachine(c, args[0], f, func(h *move.Host, ctx context.Context, name string, o move.Options) error {
				if err := h.Protect(ctx, name, o); err != nil || noWait || o.DryRun || len(o.Overwrite) > 0 {
					return err
				}
				return awaitPoint(ctx, h, name)
			})
		}),
	}
	f.declare(c)
	g.declareLabels(c)
	c.Flags().StringArrayVar(&g.settings, "set", nil, "set `KEY=VALUE` for the group, such as bookmark_every=1h; repeatable")
	c.Flags().StringVar(&f.Group, "group", "", "`NAME` of the group (default: the VM's name)")
	c.Flags().StringSliceVar(&f.Exclude, "exclude", nil, "leave these `DISKS` unprotected, such as vdb,vdc, or none (default: the same as when the command last ran)")
	c.Flags().StringVar(&f.Capture, "capture", "", "capture `MODE`: continuous or snapshot (default: as before, or as the site's policy says, or else continuous)")
	c.Flags().StringVar(&f.Interval, "interval", "", "with snapshot capture, the `TIME` between two recovery points (default: as before, or as the site's policy says, or else 10s)")
	c.MarkFlagsMutuallyExclusive("cancel", "interval")
	c.Flags().StringVar(&host, "host", "", "ask the daemon of this `HOST` to protect its VM")
	c.Flags().BoolVar(&noWait, "no-wait", false, "return when the disks are moved, without waiting for a recovery point; with --host, when the move has started")
	c.Flags().BoolVar(&f.AcceptDisks, "accept-disks", false, "continue with disks that an interrupted blockcommit may have left partly merged")
	c.Flags().StringSliceVar(&f.Overwrite, "overwrite", nil, "with snapshot capture, add the `DISKS` that redoubt reverse reports as missing, and let it overwrite them")
	for _, other := range []string{"cancel", "capture", "exclude", "group", "host", "interval", "label", "limit", "set", "to", "volume-group"} {
		c.MarkFlagsMutuallyExclusive("overwrite", other)
	}
	c.Flags().StringVar(&many.Pool, "pool", "", "on Proxmox, protect the VMs of this `POOL`")
	c.Flags().StringVar(&many.Tag, "tag", "", "on Proxmox, protect the VMs with this `TAG`")
	for _, other := range []string{"accept-disks", "cancel", "delete-originals", "exclude", "forget-originals", "group", "host", "limit", "overwrite", "to", "volume-group"} {
		c.MarkFlagsMutuallyExclusive("pool", "tag", other)
	}
	return c
}

func awaitPoint(ctx context.Context, h *move.Host, name string) error {
	if err := h.AwaitPoint(ctx, name); err != nil {
		return &redoubt.Error{Op: "wait for the first recovery point of", Object: name, Err: err,
			Hint: "the VM is protected, and the first copy continues by itself; to see its progress, run redoubt vm status " + shell.Word(name)}
	}
	return nil
}

func vmReleaseCommand(a *app) *cobra.Command {
	var f moveFlags
	var host string
	c := &cobra.Command{
		Use: "release NAME", Short: "stop protecting a VM, even while it runs", Args: args("NAME"),
		Long: `Moves the VM's disks to images in their original format, updates its definition, and deletes its
group on this host. Its recovery points stay at the secondary site.
A VM with snapshot capture keeps its definition and disks.

` + aboutMoves + `

With --host, run it on a node. The host must allow this with both libvirt.allow_remote_protect and
source.allow_remote_protect. Its daemon moves the disks, and continues after Ctrl-C or a restart.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			if c.Flags().Changed("host") {
				return a.moveRemotely(c, host, args[0], f, false)
			}
			return a.moveMachine(c, args[0], f, (*move.Host).Release)
		}),
	}
	f.declare(c)
	c.Flags().StringVar(&host, "host", "", "ask the daemon of this `HOST` to release its VM")
	c.Flags().StringVar(&f.Format, "format", "", "the `FORMAT` of the new images: "+strings.Join(move.Formats, ", ")+" (default: each disk's original format)")
	c.MarkFlagsMutuallyExclusive("format", "volume-group")
	return c
}

type moveFlags struct {
	move.Options
	limit                   string
	cancel, deleteOriginals bool
}

func (f *moveFlags) declare(c *cobra.Command) {
	c.Flags().StringVar(&f.Dir, "to", "", "create the new images in `DIR` (default: next to the old ones)")
	c.Flags().StringVar(&f.VolumeGroup, "volume-group", "", "create the new images as logical volumes in `VG`")
	c.Flags().StringVar(&f.limit, "limit", "", "copy at most `SIZE` per second, such as 100MiB")
	c.Flags().BoolVar(&f.DryRun, "dry-run", false, "only show which disks would move where, and the space needed")
	c.Flags().BoolVar(&f.cancel, "cancel", false, "cancel an unfinished move, and delete the images that it created")
	c.Flags().BoolVar(&f.deleteOriginals, "delete-originals", false, "delete the old images that the VM's disks were moved from, by this command or an earlier one; it asks first, or needs --yes")
	c.Flags().BoolVar(&f.ForgetOriginals, "forget-originals", false, "keep the old images, but stop tracking them, and allow VMs that use them to start")
	c.MarkFlagsMutuallyExclusive("to", "volume-group")
	c.MarkFlagsMutuallyExclusive("dry-run", "cancel", "delete-originals", "forget-originals")
}

func (f *moveFlags) read(c *cobra.Command) (err error) {
	for _, flag := range []string{"to", "volume-group", "limit", "format", "accept-disks"} {
		if c.Flags().Changed(flag) {
			f.MoveFlag = flag
		}
	}
	if f.limit != "" {
		limit, err := config.ParseSize(f.limit)
		if err != nil {
			return usage(c, "for example, use --limit 100MiB", "--limit: %v", err)
		}
		f.Limit = uint64(limit)
	}
	if f.Format != "" && !slices.Contains(move.Formats, f.Format) {
		return usage(c, "use one of "+strings.Join(move.Formats, ", "), "--format: cannot write images of the format %q", f.Format)
	}
	if f.Dir == "" {
		return nil
	}
	if f.Dir, err = filepath.Abs(f.Dir); err != nil {
		return err
	}
	if st, err := os.Stat(f.Dir); err != nil || !st.IsDir() || strings.HasPrefix(f.Dir+"/", "/dev/") {
		return usage(c, "give an existing directory outside /dev; for LVM, use --volume-group NAME", "%s is not a directory that can hold images", f.Dir)
	}
	return nil
}

// local reports whether the daemon that is asked runs on this host.
func (a *app) local() bool { return a.socket != "" || strings.HasPrefix(a.server, "unix:") }

// atHypervisor runs do with this host.
func (a *app) atHypervisor(ctx context.Context, do func(*move.Host) error) error {
	daemon, err := a.dial()
	if err != nil {
		return err
	}
	defer daemon.Close()
	report := &moveReport{app: a}
	defer report.clear()
	h, err := move.Open(ctx, daemon, report)
	if err != nil {
		return err
	}
	return do(h)
}

func (a *app) moveMachine(c *cobra.Command, name string, f moveFlags, do func(*move.Host, context.Context, string, move.Options) error) error {
	if !a.local() {
		return usage(c, "run the command on the VM's host, as root and without --server", "a VM's disks can be moved only on its own host")
	}
	if err := f.read(c); err != nil {
		return err
	}
	ctx := c.Context()
	if err := a.atHypervisor(ctx, func(h *move.Host) error {
		if f.cancel {
			effect.Note(ctx, true)
			return h.Cancel(ctx, name)
		}
		switch err := do(h, ctx, name, f.Options); {
		case err != nil:
			return err
		case f.deleteOriginals:
			return h.DeleteOriginals(ctx, name, func(paths []string) error { return a.confirm(ctx, deletedOriginals(paths)) })
		case f.ForgetOriginals:
			return h.ForgetOriginals(ctx, name)
		}
		return nil
	}); err != nil {
		return err
	}
	return a.showVM(context.WithoutCancel(ctx), name)
}

// deletedOriginals describes the deletion of a VM's old images. The command deletes them itself, so
// no rule of the daemon covers it.
func deletedOriginals(paths []string) []*adminv1.Consequence {
	return []*adminv1.Consequence{{Kind: admin.KindIrreversible, NeedsAcceptance: true, Count: uint64(len(paths)),
		Text: "the old images would be deleted: " + strings.Join(paths, ", ")}}
}
