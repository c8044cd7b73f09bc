package rescue

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/target/history"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/shards"
	"github.com/redoubt-dr/redoubt/target/view"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Options of a Site. All but Keys are required.
type Options struct {
	Catalog *catalog.Catalog // the newest copy that there is
	Folders []Folder         // at least one
	Scratch string           // a folder for what is worked with; it is not there yet
	Logger  *slog.Logger
	Keys    secret.GroupKeys // needed if the shards are encrypted
}

// Site is what is left of a secondary site. Nothing is written into its folders.
type Site struct {
	o       Options
	folders []*folder
	pool    *rpc.Pool
	index   *index.Index
	views   *view.Reader
	history *history.History
	cancel  context.CancelFunc
}

// Open opens the folders.
func Open(o Options) (_ *Site, err error) {
	ctx, cancel := context.WithCancel(context.Background())
	net := &inside{doors: map[redoubt.NodeID]door{}}
	s := &Site{o: o, cancel: cancel, pool: rpc.NewPool(net.dial)}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Close())
		}
	}()
	for _, f := range o.Folders {
		open, err := openFolder(ctx, f, o.Catalog, o.Keys, s.pool, o.Logger)
		if err != nil {
			return nil, err
		}
		s.folders = append(s.folders, open)
		net.open(f.ID, open.rpc)
	}
	if err := s.copyIndex(); err != nil {
		return nil, err
	}
	first := s.folders[0].shards
	s.index, err = index.Open(o.Scratch, index.Options{FS: vfs.OS, Keys: o.Keys, Heads: first, Logger: o.Logger, Reclaim: -1, Tag: shards.Tags(o.Catalog),
		Compacted: shards.Compacted(o.Catalog),
		Gone: func(sr index.Series, from, to uint64) uint64 {
			return o.Catalog.FirstLeft(sr.Group, sr.UUID, sr.Epoch, from, to)
		}})
	if err != nil {
		return nil, err
	}
	s.views = view.New(ctx, view.Options{Shards: first, Index: s.index, Catalog: o.Catalog, Logger: o.Logger, CacheBytes: 64 << 20,
		Go: func(func()) bool { return false }}) // nothing is read ahead
	s.history = history.New(history.Options{Catalog: o.Catalog, Cluster: still{}, Shards: first, Index: s.index, Now: time.Now})
	return s, nil
}

// copyIndex copies the first index that there is: it saves reading the heads of all
// segments, some of which may lie on lost nodes only. A file that cannot be read is left
// out, as the index checks all that it takes.
func (s *Site) copyIndex() error {
	if err := os.MkdirAll(s.o.Scratch, 0o700); err != nil {
		return err
	}
	for _, f := range s.o.Folders {
		from := filepath.Join(f.Dir, indexDir)
		files, err := os.ReadDir(from)
		hasRuns := slices.ContainsFunc(files, func(e fs.DirEntry) bool { return filepath.Ext(e.Name()) == ".runs" })
		if errors.Is(err, fs.ErrNotExist) || err == nil && !hasRuns {
			continue
		}
		if err != nil {
			s.o.Logger.Warn("cannot read a node's index directory; skipping it", "dir", from, "error", err)
			continue
		}
		for _, e := range files {
			if err := copyFile(filepath.Join(s.o.Scratch, e.Name()), filepath.Join(from, e.Name())); vfs.IsNoSpace(err) {
				return &redoubt.Error{Op: "copy the index to", Object: s.o.Scratch, Err: err, Hint: "free up space; the copy needs as much space as " + from}
			} else if err != nil {
				s.o.Logger.Warn("cannot read an index file; skipping it", "file", e.Name(), "error", err)
			}
		}
		return nil
	}
	return nil
}

func copyFile(to, from string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }() // nothing was written
	out, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = out.ReadFrom(in)
	return errors.Join(err, out.Close())
}

// Close closes the folders, and removes what it has worked with.
func (s *Site) Close() error {
	s.cancel()
	var errs []error
	if s.index != nil {
		errs = append(errs, s.index.Close())
	}
	errs = append(errs, s.pool.Close())
	for _, f := range s.folders {
		errs = append(errs, f.close())
	}
	return errors.Join(append(errs, os.RemoveAll(s.o.Scratch))...)
}

// Resolve finds the point that is meant.
func (s *Site) Resolve(ctx context.Context, id redoubt.GroupID, spec timeline.PointSpec) (redoubt.Position, time.Time, error) {
	return s.history.Resolve(ctx, id, spec)
}

// Inconsistency returns an error if the point may hold a state that the guest never had.
func (s *Site) Inconsistency(ctx context.Context, id redoubt.GroupID, p redoubt.Position) error {
	return s.history.Inconsistency(ctx, id, p)
}

// Open opens a point, which Resolve has found.
func (s *Site) Open(ctx context.Context, id redoubt.GroupID, p redoubt.Position) (*Point, error) {
	g, err := s.history.Group(id)
	if err != nil {
		return nil, err
	}
	for _, f := range g.Lineage {
		s.index.Add(shards.SeriesOf(&g, f.Epoch), s.o.Catalog.SegmentCount(g.ID, f.Epoch))
	}
	v, err := s.views.Open(ctx, &g, p, func() {})
	if err != nil {
		return nil, err
	}
	return &Point{v}, nil
}
