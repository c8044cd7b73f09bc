package main

import (
	"fmt"
	"log/slog"
	"net/url"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/archive/recovery"
	"github.com/redoubt-dr/redoubt/internal/vm"
)

func archiveRestoreCommand(a *app) *cobra.Command {
	b := &bucketCommand{app: a}
	var o recovery.Options
	var hash string
	c := &cobra.Command{
		Use: "restore GROUP", Short: "restore the disks of an archived point and a VM's definition, without a site", Args: args("GROUP"),
		Long: `Writes each disk to DIR/DISK.img, and a VM's definition, firmware variables and TPM state to DIR/machine.
Every block is checked against its hash, and an image gets its name only when it is complete. Images and devices
are then read back and compared, unless --hash is none.`,
		Example: "  redoubt archive restore shop --to restored --bucket https://s3.example.org/vault --key recovery.key",
	}
	f := c.Flags()
	b.atFlag(f)
	f.StringVar(&o.Dir, "to", "", "`DIR` to write; it is created if necessary")
	f.StringSliceVar(&o.Disks, "disk", nil, "restore only the disk with this `NAME`; may be repeated")
	f.StringToStringVar(&o.Devices, "device", nil, "write a disk onto a block device instead, as `DISK=PATH`; needs --force, and may be repeated")
	f.StringVar(&hash, "hash", "sha256", "checksum of each image to print: sha256, or none (much faster for a large sparse disk)")
	f.BoolVar(&o.Replace, "force", false, "replace files that exist, and overwrite the devices")
	return b.define(c, func(c *cobra.Command, args []string) error {
		if o.Hash = hash == "sha256"; !o.Hash && hash != "none" {
			return usage(c, "--hash takes sha256 or none", "unknown value for --hash")
		}
		if o.Dir == "" {
			return usage(c, "name a directory with --to", "--to is missing")
		}
		p, err := b.choose(c.Context(), args[0])
		if err != nil {
			return err
		}
		r := p.Archive.Open(c.Context(), p.Point)
		defer func() { _ = r.Close() }() // never fails
		if o.Progress = a.showBytes(); !a.showsWaits() {
			o.Progress = func(uint64, uint64, uint64) {}
		}
		restored, err := recovery.Restore(c.Context(), r, o)
		if err != nil {
			return err
		}
		if a.json {
			return a.printJSON(struct {
				archivedPoint
				recovery.Restored
			}{newArchivedPoint(p), restored})
		}
		a.warn(restored.Warnings)
		fields(a.out, "point", join(p.Position.String(), timeStamp(p.Time)), "machine", restored.Machine)
		t := newTable(a.out, "DISK", "FILE", "SIZE", "SHA256")
		for _, d := range restored.Disks {
			t.row(d.Disk, d.File, iec(d.Size), d.SHA256)
		}
		t.flush()
		return nil
	})
}

func archiveServeCommand(a *app) *cobra.Command {
	b := &bucketCommand{app: a}
	var listen, scratch string
	c := &cobra.Command{
		Use: "serve GROUP", Short: "serve the disks of an archived point over NBD without downloading them first, and without a site", Args: args("GROUP"),
		Long: `Runs until it is interrupted. The disks are read-only, unless --scratch names a directory for writes.
Those writes are stored unencrypted, and are DISCARDED when the command ends; to keep a disk, restore it.`,
		Example: "  redoubt archive serve shop --listen unix:shop.sock --bucket https://s3.example.org/vault --key recovery.key",
	}
	b.atFlag(c.Flags())
	c.Flags().StringVar(&listen, "listen", "", "socket to listen on, as `unix:PATH`; only this user can connect")
	c.Flags().StringVar(&scratch, "scratch", "", "accept writes, and keep them in `DIR` until the command ends")
	return b.define(c, func(c *cobra.Command, args []string) error {
		socket, ok := strings.CutPrefix(listen, "unix:")
		if !ok || socket == "" {
			return usage(c, "add --listen unix:PATH; to reach the socket from another computer, forward it with ssh -L", "--listen must name a Unix socket")
		}
		socket, err := filepath.Abs(socket)
		if err != nil {
			return err
		}
		p, err := b.choose(c.Context(), args[0])
		if err != nil {
			return err
		}
		l, err := blockdev.ListenUnix(socket)
		if err != nil {
			return err
		}
		defer func() { _ = l.Close() }() // Serve may have closed it
		r := p.Archive.Open(c.Context(), p.Point)
		defer func() { _ = r.Close() }() // never fails
		return recovery.Serve(c.Context(), r, l, scratch, a.errorLogger(), func() error { return a.printServed(p, socket, scratch != "") })
	})
}

// errorLogger shows the errors of servers that run inside a command.
func (a *app) errorLogger() *slog.Logger {
	return slog.New(slog.NewTextHandler(a.err, &slog.HandlerOptions{Level: slog.LevelError}))
}

func (a *app) printServed(p recovery.Point, socket string, writable bool) error {
	type export struct {
		Disk string `json:"disk"`
		Size uint64 `json:"size"`
		URI  string `json:"uri"`
	}
	var exports []export
	escaped := strings.NewReplacer("%2F", "/", "+", "%20").Replace(url.QueryEscape(socket))
	for _, d := range p.Disks {
		if d.Name != vm.DefinitionDisk {
			exports = append(exports, export{d.Name, d.Size, "nbd+unix:///" + d.Name + "?socket=" + escaped})
		}
	}
	if a.json {
		return a.printJSON(struct {
			archivedPoint
			Writable bool     `json:"writable"`
			Exports  []export `json:"exports"`
		}{newArchivedPoint(p), writable, exports})
	}
	access := "read-only"
	if writable {
		access = "writable; all writes are discarded when this command ends"
	}
	fields(a.out, "point", join(p.Position.String(), timeStamp(p.Time)), "access", access)
	for _, e := range exports {
		fmt.Fprintln(a.out, e.URI)
	}
	fmt.Fprintln(a.out, "press Ctrl-C to stop")
	return nil
}
