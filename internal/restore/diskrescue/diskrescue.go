// Package diskrescue writes a disk into an image file from the data directories of stopped nodes.
package diskrescue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/restore/imagefile"
	"github.com/redoubt-dr/redoubt/internal/safeguard/keyring"
	"github.com/redoubt-dr/redoubt/target"
	"github.com/redoubt-dr/redoubt/target/rescue"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Nodes is the stored data of one or more nodes.
type Nodes struct {
	Newest  *cluster.Copy // the newest of their catalogs
	Damage  error         // of any catalog, because its unreadable part may have been newer still
	Folders []rescue.Folder
	Ring    keyring.Offline
}

// Read reads the catalog in each data directory.
func Read(dirs []string) (n Nodes, _ error) {
	for _, dir := range dirs {
		c, err := cluster.ReadCatalog(filepath.Join(dir, "cluster"))
		if err != nil {
			return n, err
		}
		if n.Newest == nil || c.Catalog.Index() > n.Newest.Catalog.Index() {
			n.Newest = c
		}
		n.Damage = cmp.Or(n.Damage, c.Damage, c.CutShort)
		n.Ring.Add(c.Catalog, dir)
		n.Folders = append(n.Folders, rescue.Folder{ID: c.ID, Dir: filepath.Join(dir, "target")})
	}
	return n, nil
}

// Request selects the disk that Copy reads.
type Request struct {
	Group   redoubt.GroupID
	Disk    string
	At      timeline.PointSpec
	TempDir string           // holds a copy of the index until Copy returns
	Keys    secret.GroupKeys // from Nodes.Ring, if the data is encrypted
	Logger  *slog.Logger
	Warn    func(error)          // receives each reason why the point may be inconsistent or damaged
	Missing func(redoubt.Extent) // receives each unreadable range; if nil, such a range is an error
}

// Copy writes the requested disk into im.
func (n Nodes) Copy(ctx context.Context, r Request, im *imagefile.File) (err error) {
	scratch, err := os.MkdirTemp(r.TempDir, "redoubt-*.index")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(scratch) }() // a leftover does not affect the image
	site, err := rescue.Open(rescue.Options{Catalog: n.Newest.Catalog, Folders: n.Folders, Scratch: filepath.Join(scratch, "copy"), Logger: r.Logger, Keys: r.Keys})
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, site.Close()) }()
	at, when, err := site.Resolve(ctx, r.Group, r.At)
	if err != nil {
		return err
	}
	if why := site.Inconsistency(ctx, r.Group, at); why != nil {
		r.Warn(why)
	}
	if damage := target.DamageWarning(n.Newest.Catalog, r.Group, at); damage != "" {
		r.Warn(errors.New(damage))
	}
	point, err := site.Open(ctx, r.Group, at)
	if err != nil {
		return err
	}
	defer func() { _ = point.Close() }() // never fails
	name := string(r.Group) + "/" + r.Disk
	i := slices.IndexFunc(point.Disks(), func(d redoubt.Disk) bool { return d.Name == r.Disk })
	if i < 0 {
		return &redoubt.Error{Op: "rescue disk", Object: name, Err: redoubt.ErrNotFound, Hint: "run redoubt rescue without --group, --disk and --to to list the disks"}
	}
	disk := point.Disks()[i]
	if err := im.Begin(&adminv1.PointHeader{Position: admin.FromPosition(at), Time: admin.FromNanos(when.UnixNano()), Size: disk.Size}); err != nil {
		return err
	}
	return point.Disk(ctx, disk.ID, im.Data, func(e redoubt.Extent, why error) error {
		if r.Missing == nil {
			return &redoubt.Error{Op: "rescue disk", Object: name, Err: fmt.Errorf("the byte range %s is missing: %w", e, why),
				Hint: "add the data directories of more nodes, or use --partial to write the readable data and list the missing ranges"}
		}
		r.Missing(e)
		return nil
	})
}
