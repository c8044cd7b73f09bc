package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/restore/filediff"
	"github.com/redoubt-dr/redoubt/internal/restore/filerestore"
	"github.com/redoubt-dr/redoubt/internal/restore/filetree"
)

// fileDiff is one run of "files diff".
type fileDiff struct {
	*app
	group, path, since, until string
	brief, allContent         bool

	client  *admin.Client
	wait    *wait
	warned  map[string]bool
	topType uint32 // of the path in the last recovery point that had it
	topSize uint64 // likewise, if it is a regular file
}

// diffSide is a recovery point or the live file system.
type diffSide struct {
	Point string `json:"point"` // EPOCH:LSN or "live"
	Time  string `json:"time"`

	tree filediff.Tree
	at   time.Time
}

const livePoint = "live"

func filesDiffCommand(a *app) *cobra.Command {
	d := &fileDiff{app: a, warned: map[string]bool{}}
	c := &cobra.Command{
		Use: "diff GROUP PATH", Short: "show what changed in a file or a directory", Args: args("GROUP", "PATH"),
		Long: `Compares a recovery point with the live files on the protected host, or with a later point. It lists what was added,
deleted or changed, and shows the lines of text files up to 4 MiB in the form that "patch -p1" reads.
Without --since, it shows the last change of a file, or the last 24 hours of a directory.

In a directory, files with the same size, inode and times are not read, so add --content to find data that reached
the disk at another moment than its file's times.

The exit code is 0 if nothing differs, 1 if something does, and 2 or more if the comparison failed or is incomplete.`,
		Example: "  redoubt files diff shop /srv/shop/shop.conf\n  redoubt files diff shop /srv/shop --since \"yesterday 18:00\" --brief\n" +
			"  redoubt files diff shop /system:1/etc --since bookmark:before-upgrade --until bookmark:after-upgrade",
		ValidArgsFunction: a.completeFiles,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			host, err := a.localHost(c.Context(), args[0])
			if err != nil {
				return err
			}
			if d.group, d.path = args[0], host.VolumePath(args[1]); d.path == "/" {
				return usage(c, "run redoubt files ls "+d.group+" to list the volumes", "the path must name a file, a directory or a volume")
			}
			return d.run(c.Context(), host)
		}),
	}
	f := c.Flags()
	timeFlag(f, &d.since, firstPoint, "since", `older recovery point, such as -1h, "yesterday 18:00", EPOCH:LSN or bookmark:NAME`)
	timeFlag(f, &d.until, groupPoint, "until", "newer recovery point (default: the live files where they are mounted, and elsewhere the newest point)")
	f.BoolVarP(&d.brief, "brief", "q", false, "print only one line for each path that differs")
	f.BoolVar(&d.allContent, "content", false, "read all files of a directory, even those that look unchanged")
	return c
}

func (d *fileDiff) run(ctx context.Context, host *filerestore.Host) (err error) {
	if d.client, err = d.dial(); err != nil {
		return err
	}
	defer d.client.Close()
	var next *diffSide
	if d.until == "" && len(host.MountPoints()) > 0 {
		place, err := host.Locate(d.path)
		if err != nil {
			return &redoubt.Error{Op: "find the live copy of", Object: fileName([]byte(d.path)), Err: errors.Unwrap(err), Hint: "to compare with the newest recovery point instead, add --until latest"}
		}
		defer place.Dir.Close()
		next = &diffSide{Point: livePoint, tree: filediff.Live{Dir: place.Dir, Name: place.Rest}, at: time.Now()}
		if d.since == "" {
			syncLiveFile(place)
		}
		d.awaitBacklog(ctx, d.group, d.since)
	} else {
		d.awaitBacklog(ctx, d.group, d.until)
		if next, err = d.point(ctx, cmp.Or(d.until, "latest")); err != nil {
			return err
		}
	}
	ctx, d.wait = d.waitFor(ctx, "the changes of "+fileName([]byte(d.path)), d.group)
	defer d.wait.end()
	starts := []string{d.since}
	if d.since == "" {
		if starts, err = d.defaultStarts(ctx, next); err != nil {
			return err
		}
	}
	return d.compareFirst(ctx, starts, next)
}

// syncLiveFile makes the newest version of a file the live one. A point could otherwise end in a
// change that is half written, and pass for the version before it.
func syncLiveFile(p *filerestore.Place) {
	if f, err := filetree.OpenLive(p.Dir, p.Rest); err == nil {
		_, _ = f.Sync(), f.Close() // the comparison is correct without it
	}
}

// point resolves a recovery point, so that all requests read the same one.
func (d *fileDiff) point(ctx context.Context, spec string) (*diffSide, error) {
	r, err := d.listPage(ctx, &adminv1.ListFilesRequest{Group: d.group, Point: spec})
	if err != nil {
		return nil, err
	}
	d.noteNoLeader(r.NoLeader)
	read := func(ctx context.Context, request *adminv1.ReadTreeRequest, sink admin.TreeSink) error {
		request.Group, request.Point, request.Path = d.group, r.Point, []byte(d.path)
		p := &diffProgress{TreeSink: sink, diff: d, point: r.Point}
		err := d.client.CopyTree(ctx, request, d.timeout, p)
		if errors.Is(err, redoubt.ErrNotFound) && !p.begun { // the path is absent, unless the point has just been pruned
			_, err = d.listPage(ctx, &adminv1.ListFilesRequest{Group: d.group, Point: r.Point})
		}
		return err
	}
	return &diffSide{Point: r.Point, Time: stamp(r.Time), tree: filediff.Point(read), at: r.Time.AsTime()}, nil
}

// defaultStarts returns the points to compare with if --since is not given, newest first.
func (d *fileDiff) defaultStarts(ctx context.Context, next *diffSide) (points []string, err error) {
	isDir, err := d.isDirectory(ctx, next)
	if err != nil {
		return nil, err
	}
	if isDir {
		dayBefore := next.at.Add(-day).UTC().Format(time.RFC3339Nano)
		if _, err := d.point(ctx, dayBefore); !errors.Is(err, redoubt.ErrNotFound) {
			return []string{dayBefore}, err
		}
	}
	r := &adminv1.ListFileVersionsRequest{Group: d.group, Path: []byte(d.path)}
	if next.Point != livePoint {
		r.Until = next.Point
	}
	found, err := d.client.FileVersions(ctx, r, d.timeout, func(text string) { d.wait.report("%s", text) })
	if errors.Is(err, redoubt.ErrNotFound) && next.Point == livePoint { // the file may be newer than all points
		return []string{"latest"}, nil
	}
	readable := func(v *adminv1.FileVersion) bool { return v.Entry.GetProblem() == "" }
	if i := slices.IndexFunc(found.GetVersions(), readable); isDir && i >= 0 { // the history is shorter than a day
		return []string{found.Versions[i].FirstPoint}, nil
	}
	d.warnOnce(found.GetWarnings()...)
	for _, v := range slices.Backward(found.GetVersions()) {
		points = append(points, v.Point)
	}
	return points, err
}

func (d *fileDiff) isDirectory(ctx context.Context, s *diffSide) (bool, error) {
	if s.Point == livePoint {
		for top, err := range s.tree.List(ctx) {
			return err == nil && top.Type() == unix.S_IFDIR, err
		}
		return false, nil
	}
	r, err := d.listPage(ctx, &adminv1.ListFilesRequest{Group: d.group, Point: s.Point, Path: []byte(d.path)})
	if errors.Is(err, redoubt.ErrNotFound) {
		return false, nil
	}
	return r.GetDirectory(), err
}

// compareFirst reports on the first of the points that differs from next, or else on the last.
func (d *fileDiff) compareFirst(ctx context.Context, points []string, next *diffSide) error {
	var report *diffReport
	for _, spec := range points {
		old, err := d.point(ctx, spec)
		if err != nil {
			return err
		}
		if next.Point != livePoint && old.at.After(next.at) {
			d.warnOnce("--since is later than --until, so the changes are shown in reverse")
		}
		r := &diffReport{fileDiff: d, old: old, next: next}
		err = filediff.Compare(ctx, old.tree, next.tree, filediff.Options{Text: !d.brief, AllContent: d.allContent}, r.add)
		if errors.Is(err, filediff.ErrNoTree) {
			continue
		} else if err != nil {
			return err
		}
		if report = r; r.begun {
			break
		}
	}
	if report == nil {
		return &redoubt.Error{Op: "compare", Object: fileName([]byte(d.path)), Err: fmt.Errorf("neither side has the path: %w", redoubt.ErrNotFound),
			Hint: fmt.Sprintf("check the name with `redoubt files ls %s %s`", d.group, path.Dir(d.path))}
	}
	d.warnOfCompanions(ctx, report.old, next)
	return report.finish()
}

// warnOfCompanions names the files that hold a part of the compared file, if that is an SQLite database.
func (d *fileDiff) warnOfCompanions(ctx context.Context, sides ...*diffSide) {
	for _, s := range sides {
		source := filerestore.Source{Client: d.client, Group: d.group, Point: s.Point, Path: d.path}
		if s.Point == livePoint {
			source.Point = "latest"
		}
		suffixes, _ := source.Companions(ctx, d.topSize) // The comparison is correct without this advice.
		for _, suffix := range suffixes {
			d.warnOnce(fmt.Sprintf("SQLite keeps part of this database in %q, which was not compared", d.path+suffix))
		}
	}
}

func (d *fileDiff) warnOnce(warnings ...string) {
	for _, w := range warnings {
		if !d.warned[w] {
			d.warned[w] = true
			d.wait.print("warning: " + oneLine(w))
		}
	}
}

// diffProgress reports what passes through to a sink.
type diffProgress struct {
	admin.TreeSink
	diff    *fileDiff
	point   string
	begun   bool
	entries int
}

func (p *diffProgress) Begin(h *adminv1.TreeHeader) error {
	p.begun = true
	for _, w := range h.Warnings {
		if !p.diff.warned[w] { // The search for versions, or the other point, may have given the same one.
			p.diff.warnOnce(p.point + ": " + w)
			p.diff.warned[w] = true
		}
	}
	return p.TreeSink.Begin(h)
}

func (p *diffProgress) Entry(e *adminv1.TreeEntry) error {
	if p.entries == 0 {
		p.diff.topType, p.diff.topSize = e.Mode&unix.S_IFMT, e.Size
	}
	if p.entries++; p.entries%1000 == 0 {
		p.diff.wait.report("%d entries of recovery point %s", p.entries, p.point)
	}
	return p.TreeSink.Entry(e)
}
