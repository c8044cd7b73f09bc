package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/restore/attachment"
)

type attached struct {
	Device string `json:"device"`
	Group  string `json:"group"`
	Disk   string `json:"disk"`
	Export string `json:"export"`
	Socket string `json:"socket"`
	Size   uint64 `json:"size"`

	lastingID string
}

func attachCommand(a *app) *cobra.Command {
	var o blockdev.AttachOptions
	var export string
	var persistent, keep bool
	c := &cobra.Command{
		Use: "attach GROUP DISK | URI", Short: "attach a disk to this host as a block device, /dev/nbdN", Args: args("GROUP|URI", "[DISK]"),
		Long: `Attaches a disk that this host serves, or any export at nbd://HOST[:PORT]/EXPORT or
nbd+unix:///EXPORT?socket=PATH, and prints the device. Run it as root. The kernel's NBD client
does not support TLS, so nbds:// is refused.

On a node, it attaches the production disk, even if another node serves it. A test failover needs --export.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			got, err := a.chooseExport(c, args, export, &o)
			if err != nil {
				return err
			}
			if o.Reconnect { // what is not said stays as it was
				if !c.Flags().Changed("io-timeout") {
					o.Timeout = 0
				}
				if !c.Flags().Changed("dead-timeout") {
					o.DeadTimeout = 0
				}
			}
			o.Warn = func(w string) { a.warn([]string{w}) }
			switch {
			case (persistent || keep) && got.Group == "":
				return usage(c, "give the GROUP and DISK of a disk that this host serves", "--persistent and --keep do not work with an NBD URI")
			case persistent:
				return a.attachPersistent(c, got)
			case keep:
				return attachment.Disk{Group: got.Group, Name: got.Disk}.Keep(c.Context(), o)
			}
			if got.Device, err = blockdev.Attach(c.Context(), o); err != nil {
				return err
			}
			return a.showAttached(got, a.interactive() && !o.Reconnect)
		}),
	}
	c.Flags().StringVar(&export, "export", "", "attach the test failover or other export with this `ID`, and not production; see \"redoubt export list\"")
	c.Flags().StringVar(&o.Device, "device", "", "the `DEVICE` to use, such as /dev/nbd0 (default: a free one)")
	c.Flags().BoolVar(&o.Reconnect, "reconnect", false, "reconnect the device in --device while it stays in use; it keeps its timeouts unless you give new ones")
	c.Flags().DurationVar(&o.Timeout, "io-timeout", 0, "disconnect permanently, with I/O errors, if a request takes longer than this (default: no limit)")
	c.Flags().DurationVar(&o.DeadTimeout, "dead-timeout", 5*time.Minute, "how long requests wait for --reconnect after redoubtd has died")
	c.Flags().IntVar(&o.BlockSize, "block-size", 0, "sector size of the device, 512 to 4096 (default: the disk's sector size)")
	c.Flags().IntVar(&o.Connections, "connections", 1, "number of NBD connections")
	c.Flags().BoolVar(&persistent, "persistent", false, "install a systemd unit that keeps the disk attached as /dev/redoubt/GROUP/DISK across reboots and daemon crashes")
	c.Flags().BoolVar(&keep, "keep", false, "stay in the foreground, reconnect when needed, and detach on SIGTERM; used by the systemd unit that --persistent installs")
	c.MarkFlagsMutuallyExclusive("persistent", "keep", "reconnect")
	return c
}

// attachPersistent has a unit run this command with --keep, now and at every boot.
func (a *app) attachPersistent(c *cobra.Command, got attached) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	socket, local := strings.CutPrefix(a.server, "unix:")
	if a.socket != "" {
		socket = a.socket
	} else if !local {
		return usage(c, "omit --server", "--persistent works only with the daemon on this host")
	}
	if socket, err = filepath.Abs(socket); err != nil {
		return err
	}
	argv := []string{self, "--socket", socket, "disk", "attach", "--keep"}
	if production := got.lastingID != got.Export; production || c.Flags().Changed("export") {
		argv = append(argv, "--export="+got.lastingID)
	}
	for _, name := range []string{"device", "io-timeout", "dead-timeout", "block-size", "connections"} {
		if f := c.Flags().Lookup(name); f.Changed {
			argv = append(argv, "--"+name+"="+f.Value.String())
		}
	}
	d := attachment.Disk{Group: got.Group, Name: got.Disk}
	if err := d.Install(c.Context(), append(argv, "--", d.Group, d.Name)); err != nil {
		return err
	}
	if !a.json {
		fmt.Fprintf(a.err, "note: mount this device with these options in /etc/fstab: %s\n", d.MountOptions())
	}
	got.Device = d.Link()
	return a.showAttached(got, false)
}

// mountOptions have a file system on a disk of this host's daemon unmounted before the
// daemon stops.
const mountOptions = "_netdev,nofail,x-systemd.after=redoubtd.service"

// showAttached prints the device. A person is told, beside it, how to mount a disk of
// this host's daemon at boot.
func (a *app) showAttached(got attached, person bool) error {
	return a.show(got, func(w io.Writer) {
		fmt.Fprintln(w, got.Device)
		if person && got.Group != "" {
			fmt.Fprintf(a.err, "note: to avoid losing writes at shutdown, mount this device with these options in /etc/fstab: %s\n", mountOptions)
		}
	})
}

// chooseExport fills in which export is meant, and returns what is known of it.
func (a *app) chooseExport(c *cobra.Command, args []string, export string, o *blockdev.AttachOptions) (attached, error) {
	if strings.Contains(args[0], "://") {
		switch {
		case len(args) > 1:
			return attached{}, usage(c, "usage: "+c.UseLine(), "unexpected argument %q after the NBD URI", args[1])
		case export != "":
			return attached{}, usage(c, "omit --export: the URI already names the export", "--export cannot be combined with an NBD URI")
		}
		err := o.SetURI(args[0])
		return attached{Disk: o.Export, Socket: o.Socket}, err
	}
	if len(args) < 2 {
		return attached{}, usage(c, "usage: "+c.UseLine(), "DISK is missing")
	}
	x, d, err := a.findDisk(c.Context(), args[0], args[1], export)
	if err != nil {
		return attached{}, err
	}
	o.Socket, o.Export = d.Socket, d.Export
	return attached{Group: x.Group, Disk: d.Name, Export: x.Id, Socket: d.Socket, Size: d.Size, lastingID: lastingID(x)}, nil
}

func detachCommand(a *app) *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use: "detach DEVICE", Short: "flush an attached block device and detach it", Args: args("DEVICE"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			detach := blockdev.Detach
			if d, ok := attachment.Installed(args[0]); ok {
				detach = func(string) error { return d.Uninstall(c.Context(), force) }
			} else if force {
				detach = blockdev.DetachForce
			}
			if err := detach(args[0]); err != nil && attachment.Detached(args[0]) {
				return effect.Needless(err)
			} else if err != nil {
				return err
			}
			if a.json {
				return a.printJSON(map[string]string{"detached": args[0]})
			}
			return nil
		}),
	}
	c.Flags().BoolVar(&force, "force", false, "detach even if the device is in use or cannot be flushed; unsynced writes are lost")
	return c
}

// lastingID returns a value for --export that stays valid. The ID of the production disks changes with each move.
func lastingID(x *adminv1.Export) string {
	if x.Kind == "failover" {
		return x.Kind
	}
	return x.Id
}

// findDisk returns the export of group that serves disk. Without an export's ID that is production, on
// whichever node. It is never a test failover, whose writes are discarded.
func (a *app) findDisk(ctx context.Context, group, disk, export string) (*adminv1.Export, *adminv1.Disk, error) {
	fail := func(err error, hint string) (*adminv1.Export, *adminv1.Disk, error) {
		return nil, nil, &redoubt.Error{Op: "find disk", Object: group + "/" + disk, Err: err, Hint: hint}
	}
	var x *adminv1.Export
	var d *adminv1.Disk
	var ids, tests []string
	for _, forwarded := range []bool{false, true} {
		r, err := ask(ctx, a, (*admin.Client).ListExports, &adminv1.ListExportsRequest{Group: group, Forwarded: forwarded})
		if err != nil {
			return nil, nil, err
		}
		tests = nil
		for _, e := range r.Exports {
			for _, ed := range e.Disks {
				switch {
				case e.Group != group || ed.Name != disk:
				case export == "" && e.Kind == "test":
					tests = append(tests, e.Id)
				case slices.Contains([]string{"", e.Id, lastingID(e)}, export):
					x, d, ids = e, ed, append(ids, e.Id)
				}
			}
		}
		if len(ids) > 0 {
			break
		}
	}
	switch {
	case len(ids) == 0 && len(tests) > 0:
		return fail(fmt.Errorf("this node has the disk only as a test failover, whose writes will be discarded: %w", redoubt.ErrState), "to attach the test, add --export "+strings.Join(tests, "|"))
	case len(ids) == 0:
		return fail(redoubt.ErrNotFound, "run redoubt disk list to see the disks that this daemon serves")
	case len(ids) > 1:
		return fail(fmt.Errorf("the disk is open at several recovery points: %w", redoubt.ErrInvalid), "choose an export with --export "+strings.Join(ids, "|"))
	case d.Socket == "" && d.Uri == "":
		return fail(fmt.Errorf("the disk belongs to a VM with snapshot capture, and is not served: %w", redoubt.ErrState), "to read a copy of it, run at the secondary site: redoubt failover test "+group+" --no-machine")
	}
	return x, d, nil
}
