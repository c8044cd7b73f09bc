package main

import (
	"cmp"
	"fmt"
	"log/slog"
	"net/url"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/internal/archive/recovery"
	"github.com/redoubt-dr/redoubt/internal/base/meter"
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
are then read back and compared, unless --hash is none. If the newest point is suspect, --at is required.

After an interruption, repeat the command: it checks what was written, and downloads only the rest.`,
		Example: "  redoubt archive restore shop --to restored --bucket https://s3.example.org/vault --key recovery.key",
	}
	f := c.Flags()
	b.atFlag(f)
	b.retryFlag(f)
	f.StringVar(&o.Dir, "to", "", "`DIR` to write; it is created if necessary")
	f.StringSliceVar(&o.Disks, "disk", nil, "restore only the disk with this `NAME`; may be repeated")
	f.StringToStringVar(&o.Devices, "device", nil, "write a disk onto a block device instead, as `DISK=PATH`; needs --force, and may be repeated")
	f.StringVar(&hash, "hash", "sha256", "checksum of each image to print: sha256, or none (much faster for a large sparse disk)")
	f.BoolVar(&o.SkipDamaged, "skip-damaged", false, "write zeros where the archive is damaged, list those ranges in DIR/DISK.img.missing, and exit with 7")
	f.BoolVar(&o.Replace, "force", false, "replace files that exist, and overwrite the devices")
	return b.define(c, func(c *cobra.Command, args []string) error {
		if o.Hash = hash == "sha256"; !o.Hash && hash != "none" {
			return usage(c, "--hash takes sha256 or none", "unknown value for --hash")
		}
		if o.Dir == "" {
			return usage(c, "name a directory with --to", "--to is missing")
		}
		p, err := b.chooseForProduction(c.Context(), args[0])
		if err != nil {
			return err
		}
		r := p.Archive.Open(c.Context(), p.Point)
		defer func() { _ = r.Close() }() // never fails
		if a.showsWaits() {
			o.Progress = a.showRestore()
		}
		restored, err := recovery.Restore(c.Context(), r, o)
		if err != nil {
			return err
		}
		if a.json {
			return cmp.Or(a.printJSON(struct {
				archivedPoint
				recovery.Restored
			}{newArchivedPoint(p), restored}), skippedDamage(restored))
		}
		a.warn(restored.Warnings)
		fields(a.out, "point", join(p.Position.String(), timeStamp(p.Time)), "machine", restored.Machine)
		t := newTable(a.out, "DISK", "FILE", "SIZE", "SHA256")
		for _, d := range restored.Disks {
			t.row(d.Disk, d.File, iec(d.Size), d.SHA256)
		}
		t.flush()
		return skippedDamage(restored)
	})
}

// skippedDamage returns an error if a restore has left anything out.
func skippedDamage(r recovery.Restored) error {
	var losses []string
	for _, d := range r.Disks {
		var lost uint64
		for _, m := range d.Missing {
			lost += m.Len
		}
		if lost > 0 {
			losses = append(losses, fmt.Sprintf("%s lacks %s, listed in %s", d.File, iec(lost), d.MissingList))
		}
	}
	if losses == nil {
		return nil
	}
	return &redoubt.Error{Op: "restore the whole point", Err: redoubt.NewRemoteError(strings.Join(losses, "; "), redoubt.ErrCorrupt),
		Hint: "those ranges hold zeros, so check the file systems before use; to fill them from another copy of the archive, repeat the command with its --bucket and --force"}
}

// showRestore returns a function that prints progress. The remaining time follows the recent rate,
// because a resumed restore starts much faster than it continues.
func (a *app) showRestore() func(done, total uint64) {
	recent := meter.Window{Keep: 15}
	return func(done, total uint64) {
		if last, _ := recent.Last(); time.Since(last) < waitInterval {
			return
		}
		recent.Add(time.Now(), int64(done))
		if rate, _ := recent.Rate(); rate > 0 {
			fmt.Fprintf(a.err, "restored %s of %s, %s/s, about %s left\n", iec(done), iec(total), iec(uint64(rate)), lag(new(float64(total-done)/rate)))
		}
	}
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
	b.retryFlag(c.Flags())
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
		p, err := b.chooseForProduction(c.Context(), args[0])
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
