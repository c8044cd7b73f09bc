package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/attachment"
)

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
	for _, name := range []string{"export", "device", "io-timeout", "dead-timeout", "block-size", "connections"} {
		if f := c.Flags().Lookup(name); f.Changed {
			argv = append(argv, "--"+name+"="+f.Value.String())
		}
	}
	if os.Geteuid() == 0 { // for other users the unit cannot be written, which is the better error
		if err := requireNBD(c.Context(), "/proc/devices"); err != nil {
			return err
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

// requireNBD loads the kernel's NBD driver if the list of drivers lacks it. Without this check
// the operator would only learn from systemctl that the unit has failed.
func requireNBD(ctx context.Context, devices string) error {
	missing := func() bool {
		list, err := os.ReadFile(devices)
		return err == nil && !strings.Contains(string(list), " nbd\n")
	}
	if !missing() {
		return nil
	}
	out, err := exec.CommandContext(ctx, "modprobe", "nbd").CombinedOutput()
	if err == nil || !missing() {
		return nil
	}
	return &redoubt.Error{Op: "attach disk", Err: fmt.Errorf("this kernel has no NBD driver (modprobe nbd: %s): %w", cmp.Or(strings.TrimSpace(string(out)), err.Error()), redoubt.ErrUnavailable),
		Hint: "install the kernel's modules; or show the disk as a file with nbdfuse: see \"Use the disk\" in docs/start/tutorial.md"}
}
