package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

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
		return usage(c, "leave out --server", "--persistent asks this host's daemon")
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
	d := attachment.Disk{Group: got.Group, Name: got.Disk}
	if err := d.Install(c.Context(), append(argv, "--", d.Group, d.Name)); err != nil {
		return err
	}
	if !a.json {
		fmt.Fprintf(a.err, "note: what mounts it needs these options in /etc/fstab: %s\n", d.MountOptions())
	}
	got.Device = d.Link()
	return a.showAttached(got, false)
}
