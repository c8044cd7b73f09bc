package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/restore/imagefile"
)

// exported is what an export to a file prints.
type exported struct {
	File      string  `json:"file"`
	Group     string  `json:"group"`
	Disk      string  `json:"disk"`
	Point     string  `json:"point"`
	Time      string  `json:"time"`
	Size      uint64  `json:"size"`
	DataBytes uint64  `json:"data_bytes"`
	SHA256    string  `json:"sha256,omitempty"`
	Seconds   float64 `json:"seconds"`
	NoLeader  bool    `json:"no_leader,omitempty"` // as in ListPointsResponse
}

func newExported(file, group, disk string, image imagefile.Result, start time.Time) exported {
	h := image.Header
	return exported{File: file, Group: group, Disk: disk, Point: position(h.Position), Time: stamp(h.Time), Size: h.Size,
		DataBytes: image.DataBytes, SHA256: image.SHA256, Seconds: time.Since(start).Seconds(), NoLeader: h.NoLeader}
}

// exportTo is the command's flags.
type exportTo struct {
	to, at, branch, format, hash string
	force, changesOnly           bool
}

func (x *exportTo) flags(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&x.to, "to", "", "local image file to write")
	atFlag(f, &x.at)
	branchFlag(c, &x.branch)
	f.StringVar(&x.format, "format", "sparse", "image format: sparse leaves holes for zeros, raw allocates the full size")
	f.StringVar(&x.hash, "hash", "sha256", "checksum of the image to print: sha256, or none (much faster for a large sparse disk)")
	f.BoolVar(&x.changesOnly, "changes-only", false, "with --branch, write only the blocks that the branch changed into a sparse file, and list their ranges; run it on the host or node that keeps the branch")
	f.BoolVar(&x.force, "force", false, "replace the image file if it exists")
}

func (x *exportTo) run(ctx context.Context, a *app, name string) error {
	group, disk, ok := strings.Cut(name, "/")
	if !ok || group == "" || disk == "" {
		return &redoubt.Error{Op: "export", Object: name, Err: fmt.Errorf("the disk must be given as GROUP/DISK: %w", redoubt.ErrInvalid), Hint: "usage: redoubt export --to FILE GROUP/DISK"}
	}
	if !slices.Contains([]string{"raw", "sparse"}, x.format) || !slices.Contains([]string{"sha256", "none"}, x.hash) {
		return &redoubt.Error{Op: "export", Object: name, Err: fmt.Errorf("unknown value for --format or --hash: %w", redoubt.ErrInvalid), Hint: "--format takes raw or sparse, and --hash takes sha256 or none"}
	}
	if x.changesOnly {
		return x.runChanges(ctx, a, group, disk)
	}
	p, err := admin.ParsePoint(x.at)
	if err != nil {
		return err
	}
	if x.branch != "" {
		p = nil
	}
	c, err := a.dial()
	if err != nil {
		return err
	}
	defer c.Close()
	start := time.Now()
	image, err := imagefile.Write(x.to, imagefile.Options{Sparse: x.format == "sparse", Hash: x.hash == "sha256", Replace: x.force}, func(im *imagefile.File) error {
		ctx, w := a.waitFor(ctx, "the data of "+group+"/"+disk, group)
		defer w.end()
		im.Progress = w.reportBytes
		return c.ReadDisk(ctx, &adminv1.ReadPointRequest{Group: group, Disk: disk, Point: p, Branch: x.branch}, a.timeout, im)
	})
	if err != nil {
		return err
	}
	out := newExported(x.to, group, disk, image, start)
	a.noteNoLeader(out.NoLeader)
	a.warn(image.Header.Warnings)
	return a.show(out, func(w io.Writer) {
		fields(w, "file", out.File, "point", join(out.Point, out.Time), "size", iec(out.Size), "data", iec(out.DataBytes), "sha256", out.SHA256,
			"took", fmt.Sprintf("%.1fs, %s/s", out.Seconds, iec(uint64(float64(out.DataBytes)/out.Seconds))))
	})
}

// showBytes returns what shows progress, every other second, on the error stream.
func (a *app) showBytes() func(at, data, size uint64) {
	start := time.Now()
	last := start
	return func(at, data, size uint64) {
		now := time.Now()
		if now.Sub(last) < 2*time.Second {
			return
		}
		last = now
		fmt.Fprintln(a.err, copyProgress(at, data, size, now.Sub(start)))
	}
}

// reportBytes is showBytes for data that comes from a node, and so may stall.
func (w *wait) reportBytes(at, data, size uint64) {
	w.report("%s", copyProgress(at, data, size, time.Since(w.began)))
}

func copyProgress(at, data, size uint64, took time.Duration) string {
	return fmt.Sprintf("copied %s of %s (%s of data, not counting holes), %s/s", iec(at), iec(size), iec(data), iec(uint64(float64(data)/took.Seconds())))
}
