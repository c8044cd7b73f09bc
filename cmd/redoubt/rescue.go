package main

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/restore/diskrescue"
	"github.com/redoubt-dr/redoubt/internal/restore/imagefile"
	"github.com/redoubt-dr/redoubt/internal/safeguard/keyring"
	"github.com/redoubt-dr/redoubt/target/rescue"
	"github.com/redoubt-dr/redoubt/timeline"
)

// rescued is what a rescue prints.
type rescued struct {
	exported
	MissingBytes uint64           `json:"missing_bytes"`
	Missing      []redoubt.Extent `json:"missing"` // the first maxMissing, as neighbours were joined
	Note         string           `json:"note,omitempty"`
}

// maxMissing is how many missing ranges are listed.
const maxMissing = 1000

// rescueFrom is the command's flags.
type rescueFrom struct {
	group, disk, at, to, key string
	partial, force           bool
}

func rescueCommand(a *app) *cobra.Command {
	var x rescueFrom
	c := &cobra.Command{
		Use: "rescue DIR...", Short: "restore a disk from the data directories of secondary nodes, offline",
		Long: `Writes a disk at a recovery point into an image file. Each DIR is the data_dir of a node, for example on a
disk taken from a failed server. No cluster is needed, and redoubtd must not be running on these directories.
They are only read; a temporary index is created next to the image file.

Give as many directories as the group has data shards (redundancy.data). Without --group, --disk and --to, the
command lists the available disks. Encrypted data needs the recovery key or the key file of any node.`,
		Args: cobra.MinimumNArgs(1),
		RunE: a.runE(func(c *cobra.Command, dirs []string) error { return x.run(c, a, dirs) }),
	}
	f := c.Flags()
	f.StringVar(&x.group, "group", "", "group that the disk belongs to")
	f.StringVar(&x.disk, "disk", "", "name of the disk to restore")
	atFlag(f, &x.at)
	f.StringVar(&x.to, "to", "", "image file to write")
	f.StringVar(&x.key, "key", "", "`FILE` with the recovery key or a node's key; - means standard input (default: storage.key in --identity)")
	f.BoolVar(&x.partial, "partial", false, "fill missing data with zeros, list the missing ranges and exit with 7, instead of writing no file")
	f.BoolVar(&x.force, "force", false, "replace the image file if it exists")
	return c
}

func (x *rescueFrom) run(c *cobra.Command, a *app, dirs []string) error {
	nodes, err := diskrescue.Read(dirs)
	if err != nil {
		return err
	}
	note := ""
	if nodes.Damage != nil {
		note = "the catalog could not be read completely, so the newest recovery points may be missing: " + nodes.Damage.Error()
		fmt.Fprintln(a.err, "note:", note)
	}
	switch {
	case x.group == "" && x.disk == "" && x.to == "":
		return listRescue(a, nodes.Newest.Catalog, nodes.Folders)
	case x.group == "" || x.disk == "" || x.to == "":
		return &redoubt.Error{Op: "rescue a disk from", Object: strings.Join(dirs, " "), Err: fmt.Errorf("--group, --disk and --to must be given together: %w", redoubt.ErrInvalid), Hint: "omit all three flags to list the available disks"}
	}
	spec, err := timeline.ParsePoint(x.at)
	if err != nil {
		return err
	}
	start := time.Now()
	out := rescued{Note: note, Missing: []redoubt.Extent{}}
	request := diskrescue.Request{Group: redoubt.GroupID(x.group), Disk: x.disk, At: spec, TempDir: filepath.Dir(x.to),
		Logger: slog.New(slog.NewTextHandler(a.err, &slog.HandlerOptions{Level: slog.LevelError})),
		Warn:   func(why error) { a.warn([]string{errtext.WithHint(why)}) }}
	if request.Keys, err = x.unlock(c, a, &nodes.Ring); err != nil {
		return err
	}
	if x.partial {
		request.Missing = out.lose
	}
	image, err := imagefile.Write(x.to, imagefile.Options{Sparse: true, Hash: true, Replace: x.force}, func(im *imagefile.File) error {
		im.Progress = a.showBytes()
		return nodes.Copy(c.Context(), request, im)
	})
	if err != nil {
		return err
	}
	out.exported = newExported(x.to, x.group, x.disk, image, start)
	return out.print(a)
}

// unlock returns the keys of the data, or nil if it is not encrypted.
func (x *rescueFrom) unlock(c *cobra.Command, a *app, ring *keyring.Offline) (secret.GroupKeys, error) {
	if !ring.Encrypted() {
		return nil, nil
	}
	id, err := readKey(c, cmp.Or(x.key, filepath.Join(a.identity, keyring.FileName)))
	if err != nil && x.key == "" {
		return nil, &redoubt.Error{Op: "rescue disk", Object: x.group + "/" + x.disk, Err: fmt.Errorf("the data is encrypted, and this computer has no key (%v): %w", err, redoubt.ErrDenied),
			Hint: "give the recovery key, or the file " + keyring.FileName + " of any node, with --key FILE"}
	} else if err != nil {
		return nil, err
	}
	return ring.Unlock(id)
}

// lose notes a range that cannot be read.
func (r *rescued) lose(e redoubt.Extent) {
	r.MissingBytes += e.Len
	if n := len(r.Missing); n > 0 && r.Missing[n-1].End() == e.Off {
		r.Missing[n-1].Len += e.Len
	} else if n < maxMissing {
		r.Missing = append(r.Missing, e)
	}
}

// print says what there is; that something is missing is an error, too.
func (r *rescued) print(a *app) error {
	var bad error
	if r.MissingBytes > 0 {
		bad = &redoubt.Error{Op: "rescue disk", Object: r.Group + "/" + r.Disk, Err: fmt.Errorf("%s of data are missing from %s: %w", iec(r.MissingBytes), r.File, redoubt.ErrCorrupt),
			Hint: "add the data directories of more nodes, which may hold the missing data"}
	}
	if a.json {
		return errors.Join(a.printJSON(r), bad)
	}
	fields(a.out, "file", r.File, "point", join(r.Point, r.Time), "size", iec(r.Size), "data", iec(r.DataBytes), "sha256", r.SHA256)
	for _, e := range r.Missing {
		fmt.Fprintf(a.out, "missing: %d bytes at offset %d\n", e.Len, e.Off)
	}
	return bad
}

// rescuable is a disk that a rescue may take out.
type rescuable struct {
	Group  string `json:"group"`
	Disk   string `json:"disk"`
	Size   uint64 `json:"size"`
	Latest string `json:"latest"`
	Time   string `json:"time"`
}

func listRescue(a *app, c *catalog.Catalog, folders []rescue.Folder) error {
	out := []rescuable{}
	for _, g := range c.Groups() {
		if cut, captured := c.NewestCut(g.ID); captured {
			g.Committed, g.CommittedTime = cut.Position, cut.Time
		}
		for _, d := range g.Disks {
			out = append(out, rescuable{string(g.ID), d.Name, d.Size, g.Committed.String(), stamp(admin.FromNanos(g.CommittedTime))})
		}
	}
	there, all := c.ReadableAt(folders[0].ID)
	if a.json {
		return a.printJSON(struct {
			Node     string      `json:"node"`
			Readable uint64      `json:"readable_segments"` // of which the first folder alone has enough
			Segments uint64      `json:"segments"`
			Disks    []rescuable `json:"disks"`
		}{string(folders[0].ID), there, all, out})
	}
	t := newTable(a.out, "GROUP", "DISK", "SIZE", "LATEST", "TIME")
	for _, r := range out {
		t.row(r.Group, r.Disk, iec(r.Size), r.Latest, r.Time)
	}
	t.flush()
	if len(folders) == 1 { // with more, this count would understate what can be read
		fmt.Fprintf(a.out, "\nnode %s alone has enough shards to read %d of %d segments\n", folders[0].ID, there, all)
	}
	return nil
}
