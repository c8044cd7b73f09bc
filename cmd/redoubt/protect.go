package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/blockdev"
)

const aboutPaths = `PATH is a raw image or block device that is not in use. Afterwards, access it only through its
NBD export. A disk is named after its file, unless you write NAME=PATH.`

func protectDisksCommand(a *app) *cobra.Command {
	var group string
	var f groupFlags
	c := &cobra.Command{
		Use: "protect PATH...", Short: "protect disks of this host", Args: argsOrMore("PATH"),
		Long: `Creates the group if needed, and adds any missing disks, labels and settings to it. Repeating
the command changes nothing.

` + aboutPaths + `

With --host, run it on a node. The host must set source.allow_remote_protect, and PATH must be one
that "redoubt disk list --host HOST" shows.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return a.createGroup(c, &adminv1.CreateGroupRequest{Group: group, OrChange: true}, args, f)
		}),
	}
	c.Flags().StringVar(&group, "group", "", "`NAME` of the group (default: the group that has one of the disks, or else the host's name)")
	f.declare(c)
	hostFlag(c, &f.host)
	return c
}

func createGroupCommand(a *app) *cobra.Command {
	var f groupFlags
	c := &cobra.Command{
		Use: "create GROUP PATH...", Short: "create a group from disks of this host", Args: argsOrMore("GROUP", "PATH"),
		Long: `Works like "redoubt protect", but fails if the group exists.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return a.createGroup(c, &adminv1.CreateGroupRequest{Group: args[0]}, args[1:], f)
		}),
	}
	f.declare(c)
	hostFlag(c, &f.host)
	return c
}

func addDiskCommand(a *app) *cobra.Command {
	var f groupFlags
	c := &cobra.Command{
		Use: "add GROUP PATH...", Short: "add disks to a group while it is in use", Args: argsOrMore("GROUP", "PATH"),
		Long: `Run it on the host, or on a node with --host. PATH is as for "redoubt protect". The disks are served at once, and appear
in recovery points when their first copy finishes. The command does not work for groups in the
configuration file.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			disks, err := f.disks(args[1:])
			if err == nil {
				err = a.checkDisks(c.Context(), f.host, disks)
			}
			if err != nil {
				return err
			}
			return askAndShow(c.Context(), a, (*admin.Client).ChangeGroup, &adminv1.ChangeGroupRequest{Host: f.host, Group: args[0], Disks: disks}, func(w io.Writer, o *adminv1.ChangeGroupResponse) { printServed(w, o.Group, f.host) })
		}),
	}
	f.declareRaw(c)
	hostFlag(c, &f.host)
	return c
}

func (a *app) createGroup(c *cobra.Command, r *adminv1.CreateGroupRequest, paths []string, f groupFlags) error {
	if err := f.fill(c, r, paths); err != nil {
		return err
	}
	if f.overwrite && f.host != "" {
		return usage(c, "run the command on "+f.host+" as root, without --host", "--overwrite works only on the host itself")
	}
	if err := a.checkDisks(c.Context(), f.host, r.Disks); err != nil {
		return err
	}
	r.Host = f.host
	// This only catches a mistyped path early. Nothing is destroyed either way, because reverse
	// replication saves the blocks that it overwrites as a branch.
	r.OnlyEmpty = a.interactive() && !f.overwrite
	return askAndShow(c.Context(), a, (*admin.Client).CreateGroup, r, func(w io.Writer, o *adminv1.CreateGroupResponse) { printServed(w, o.Group, f.host) })
}

// checkDisks checks what the daemon cannot, before a request that adds disks.
func (a *app) checkDisks(ctx context.Context, host string, disks []*adminv1.ConfiguredDisk) error {
	if host != "" {
		return a.checkHostFlag(ctx, host)
	}
	return a.checkDeviceWriters(disks)
}

// checkDeviceWriters repeats a check of the daemon, whose sandbox hides the files of other processes.
func (a *app) checkDeviceWriters(disks []*adminv1.ConfiguredDisk) error {
	if !a.local() { // the paths are those of another host
		return nil
	}
	for _, d := range disks {
		if err := blockdev.CheckDeviceWriters(d.Path); err != nil {
			return err
		}
	}
	return nil
}

func printConfiguredDisks(w io.Writer, g *adminv1.ConfiguredGroup) {
	t := newTable(w, "GROUP", "DISK", "PATH", "URI")
	for _, d := range g.Disks {
		t.row(g.Name, d.Name, d.Path, d.Uri)
	}
	t.flush()
}

func printServed(w io.Writer, g *adminv1.ConfiguredGroup, host string) {
	if host != "" {
		host = " on " + host
	}
	printConfiguredDisks(w, g)
	fmt.Fprintf(w, "\naccess a disk only through its URI, never through its path; to get a block device, run redoubt disk attach %s DISK%s\n", g.Name, host)
	fmt.Fprintf(w, "to see the progress of the first copy, run redoubt status %s\n", g.Name)
}

// groupFlags are what is said of a group beside its disks.
type groupFlags struct {
	labels, settings []string
	raw, overwrite   bool
	host             string
}

func (f *groupFlags) declare(c *cobra.Command) {
	f.declareLabels(c)
	f.declareRaw(c)
	c.Flags().BoolVar(&f.overwrite, "overwrite", false, "for a failed-over group: accept disks that are not empty, and overwrite them with the secondary site's data")
	c.Flags().StringArrayVar(&f.settings, "set", nil, "set `KEY=VALUE` for the group, such as journal.max=8GiB; repeatable")
}

func (f *groupFlags) declareLabels(c *cobra.Command) {
	c.Flags().StringArrayVar(&f.labels, "label", nil, "give the group the label `KEY=VALUE`, which policies match; repeatable")
}

func (f *groupFlags) declareRaw(c *cobra.Command) {
	c.Flags().BoolVar(&f.raw, "raw", false, "treat the image as raw, even if it begins like qcow2 or another format")
}

// fill puts the disks, labels and settings into a request.
func (f *groupFlags) fill(c *cobra.Command, r *adminv1.CreateGroupRequest, paths []string) (err error) {
	if r.Disks, err = f.disks(paths); err != nil {
		return err
	}
	if r.Labels, err = assignments(c, f.labels); err != nil {
		return err
	}
	r.Settings, err = assignments(c, f.settings)
	return err
}

// disks reads arguments of the form [NAME=]PATH.
func (f *groupFlags) disks(args []string) (out []*adminv1.ConfiguredDisk, err error) {
	for _, arg := range args {
		d := &adminv1.ConfiguredDisk{}
		_, absent := os.Lstat(arg)
		if name, path, _ := strings.Cut(arg, "="); absent != nil && path != "" && redoubt.ValidName("disk", name) == nil {
			d.Name, arg = name, path
		}
		if f.host != "" { // The working directory means nothing there.
			d.Path = filepath.Clean(arg)
		} else if d.Path, err = filepath.Abs(arg); err != nil {
			return nil, err
		}
		if f.raw {
			d.Format = "raw"
		}
		out = append(out, d)
	}
	return out, nil
}

// assignments reads words of the form KEY=VALUE.
func assignments(c *cobra.Command, words []string) (map[string]string, error) {
	out := map[string]string{}
	for _, word := range words {
		key, value, ok := strings.Cut(word, "=")
		if !ok || key == "" {
			return nil, usage(c, "for example, write journal.max=8GiB or tier=gold", "%q is not KEY=VALUE", word)
		}
		if _, twice := out[key]; twice {
			return nil, usage(c, "write a list as KEY=a,b", "the key %s is given twice", key)
		}
		out[key] = value
	}
	return out, nil
}

// argsOrMore is args for a command that takes any number after these.
func argsOrMore(names ...string) cobra.PositionalArgs {
	return func(c *cobra.Command, given []string) error {
		return args(names...)(c, given[:min(len(given), len(names))])
	}
}
