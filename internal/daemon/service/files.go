package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/internal/guestfs"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/target/view"
)

// What the file systems of guests may cost a node.
const (
	fileReaders  = 8           // requests at a time
	filePatience = time.Minute // until a request answers, or sends its next data
	filePage     = 1000        // entries of one answer
)

// files lists and reads the files of recovery points.
type files struct {
	target *Target
	slots  chan struct{}
}

// openPoint is a point whose files are read for one request.
type openPoint struct {
	ctx      context.Context
	view     *view.View
	time     time.Time
	noLeader bool
	warnings []string  // about the point, and about the file system once lookup has opened one
	deadline time.Time // for reads
	path     string    // VOLUME/PATH
}

type fileRequest interface {
	GetGroup() string
	GetPoint() string
	GetPath() []byte
}

// browse has fn read the point of a request.
func (s *files) browse(ctx context.Context, r fileRequest, fn func(*openPoint) error) error {
	select {
	case s.slots <- struct{}{}:
		defer func() { <-s.slots }()
	default:
		return &redoubt.Error{Op: "read files of", Object: r.GetGroup(), Err: fmt.Errorf("this node is already serving %d file requests, which is its limit: %w", fileReaders, redoubt.ErrUnavailable),
			Hint: "try again later, or use another node"}
	}
	ctx, read := cluster.ReadOnly(ctx)
	id := redoubt.GroupID(r.GetGroup())
	pos, at, err := s.target.resolve(ctx, id, r.GetPoint())
	if err != nil {
		return err
	}
	v, err := s.target.Store.View(ctx, id, pos)
	if err != nil {
		return err
	}
	defer v.Close()
	name := path.Clean("/" + string(r.GetPath()))
	p := &openPoint{ctx: ctx, view: v, time: at, noLeader: read.NoLeader(), deadline: time.Now().Add(filePatience), path: name[1:]}
	p.warnings = s.target.pointWarnings(ctx, id, pos)
	if err = fn(p); err == nil {
		return nil
	}
	hint := fmt.Sprintf("run `redoubt failover test %s --at %s` to open the recovery point as disks that you can mount", id, pos)
	if errors.Is(err, redoubt.ErrNotFound) {
		hint = fmt.Sprintf("a path must begin with a volume name (`redoubt files ls %s` lists the volumes); to find a deleted file, choose an earlier recovery point", id)
	}
	// A warning may be the reason why the file is missing or damaged.
	hint = strings.Join(append(p.warnings, cmp.Or(redoubt.Hint(err), hint)), "; ")
	return &redoubt.Error{Op: fmt.Sprintf("read %q at recovery point %s of", name, pos), Object: string(id), Err: err, Hint: hint}
}

// ListFiles lists the volumes of a point, a directory, or one file.
func (s *files) ListFiles(ctx context.Context, r *adminv1.ListFilesRequest) (out *adminv1.ListFilesResponse, err error) {
	err = s.browse(ctx, r, func(p *openPoint) error {
		out = &adminv1.ListFilesResponse{Point: p.view.Position().String(), Time: stamp(p.time), NoLeader: p.noLeader, Directory: true, Warnings: p.warnings}
		if p.path == "" {
			out.Entries = p.volumeEntries()
			return nil
		}
		f, err := p.lookup()
		if err != nil {
			return err
		}
		out.Warnings = p.warnings
		if out.Directory = f.Mode.IsDir(); !out.Directory {
			out.Entries = append(out.Entries, fileEntry(path.Base(p.path), f, nil))
			return nil
		}
		entries, more, err := f.List(string(r.GetAfter()), filePage)
		for _, e := range entries {
			f, err := e.File()
			out.Entries = append(out.Entries, fileEntry(e.Name, f, err))
		}
		out.Truncated = more
		return err
	})
	return out, err
}

// ReadFile streams a regular file, without its holes.
func (s *files) ReadFile(ctx context.Context, r *adminv1.ReadFileRequest, out *connect.ServerStream[adminv1.ReadPointResponse]) error {
	return s.browse(ctx, r, func(p *openPoint) error {
		f, err := p.lookup()
		if err != nil {
			return err
		}
		if err := f.Expect(0); err != nil {
			return err
		}
		header := &adminv1.PointHeader{Position: admin.FromPosition(p.view.Position()), Time: stamp(p.time), Size: uint64(f.Size), NoLeader: p.noLeader, Warnings: p.warnings}
		return sendPoint(out, header, func(send sendData) error {
			return f.EachData(func(off uint64, data []byte) error {
				defer func() { p.deadline = time.Now().Add(filePatience) }()
				return send(off, data)
			})
		})
	})
}

func (p *openPoint) lookup() (_ *guestfs.File, err error) {
	volume, rest, _ := strings.Cut(p.path, "/")
	name, _, _ := strings.Cut(volume, ":")
	var all []guestfs.Volume
	if disk, ok := findDisk(p.view.Disks(), name); ok {
		all, err = p.volumes(disk)
	}
	i := slices.IndexFunc(all, func(v guestfs.Volume) bool { return volumeName(name, v) == volume })
	if i < 0 {
		return nil, cmp.Or(err, fmt.Errorf("volume %q: %w", volume, redoubt.ErrNotFound))
	}
	in, err := guestfs.Open(all[i])
	if err != nil {
		return nil, err
	}
	if in.Warning != "" {
		p.warnings = append(p.warnings, in.Warning)
	}
	return in.Lookup(rest)
}

func (p *openPoint) volumes(d redoubt.Disk) ([]guestfs.Volume, error) {
	return guestfs.Volumes(io.NewSectionReader(pointDisk{p, d.ID}, 0, int64(d.Size)))
}

func (p *openPoint) volumeEntries() (out []*adminv1.FileEntry) {
	for _, d := range p.view.Disks() {
		if d.Name == vm.DefinitionDisk {
			continue
		}
		all, tableErr := p.volumes(d)
		for _, v := range all {
			format, _ := v.Format() // Open meets the same error
			e := &adminv1.FileEntry{Name: []byte(volumeName(d.Name, v)), Kind: "volume", Size: uint64(v.Size()), Format: format}
			if _, err := guestfs.Open(v); err != nil {
				e.Problem = problem(cmp.Or(tableErr, err))
			}
			out = append(out, e)
		}
	}
	return out
}

func volumeName(disk string, v guestfs.Volume) string {
	if v.Partition == 0 {
		return disk
	}
	return disk + ":" + strconv.Itoa(v.Partition)
}

// fileEntry describes a file, or why it could not be read: the others are listed all the same.
func fileEntry(name string, f *guestfs.File, err error) *adminv1.FileEntry {
	if err != nil {
		return &adminv1.FileEntry{Name: []byte(name), Kind: "special", Problem: problem(err)}
	}
	kinds := map[fs.FileMode]string{0: "file", fs.ModeDir: "directory", fs.ModeSymlink: "link", fs.ModeIrregular: "special"}
	target, err := f.Target()
	return &adminv1.FileEntry{Name: []byte(name), Kind: kinds[f.Mode.Type()], Size: uint64(f.Size), Modified: timestamppb.New(f.Modified),
		Mode: uint32(f.Mode.Perm()), Target: []byte(target), Problem: problem(err)}
}

func problem(err error) string {
	return strings.TrimSuffix(errorText(err), ": "+redoubt.ErrInvalid.Error())
}

// pointDisk reads a disk until the request has ended or takes too long.
type pointDisk struct {
	*openPoint
	id redoubt.DiskID
}

func (d pointDisk) ReadAt(p []byte, off int64) (int, error) {
	if err := d.ctx.Err(); err != nil {
		return 0, err
	}
	if time.Now().After(d.deadline) {
		return 0, fmt.Errorf("the file system took more than %s to read: %w", filePatience, redoubt.ErrUnavailable)
	}
	if err := d.view.ReadAt(d.id, p, uint64(off)); err != nil {
		return 0, err
	}
	return len(p), nil
}
