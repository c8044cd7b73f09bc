package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/internal/restore/guestfs"
	"github.com/redoubt-dr/redoubt/internal/restore/guestfs/appliance"
	"github.com/redoubt-dr/redoubt/internal/vm"
)

// What the file systems of guests may cost a node.
const (
	fileReaders  = 8           // requests at a time
	filePatience = time.Minute // until a request answers, or sends its next data
	filePage     = 1000        // entries of one answer

	searchEntries = 100000 // that a search by name examines
	searchTime    = 20 * time.Second
)

// files lists and reads the files of recovery points.
type files struct {
	target     *Target
	archived   *ArchivedPoint // replaces the points of target
	slots      chan struct{}
	appliances *appliance.Pool

	host        Node
	hostSlots   sync.Map // a channel like slots for each host, by name
	branchTests *tests
}

func newFiles(t *Target, logger *slog.Logger) *files {
	return &files{target: t, slots: make(chan struct{}, fileReaders), appliances: appliance.NewPool(logger)}
}

// openPoint is a point whose files are read for one request.
type openPoint struct {
	*files
	ctx      context.Context
	group    redoubt.GroupID
	view     PointDisks
	branch   string // the ID, if view shows a branch
	time     time.Time
	noLeader bool
	warnings []string  // about the point, and about the file system once lookup has opened one
	deadline time.Time // for reads; zero: none
	path     string    // VOLUME/PATH

	volumeHint string // set by lookup if the point has no such volume

	// appliance is set once the request has needed libguestfs.
	appliance *appliance.Appliance
	// starting is called every second while libguestfs starts. An error ends the wait. It may be nil.
	starting func(phase string) error
}

type fileRequest interface {
	GetGroup() string
	GetPoint() string
	GetPath() []byte
}

// takeSlot admits a request, which must call release when it ends.
func (s *files) takeSlot(ctx context.Context, group string) (release func(), err error) {
	releaseHost, err := s.admitHost(ctx, group)
	if err != nil {
		return nil, err
	}
	select {
	case s.slots <- struct{}{}:
		return func() { <-s.slots; releaseHost() }, nil
	default:
		releaseHost()
		return nil, &redoubt.Error{Op: "read files of", Object: group, Err: fmt.Errorf("this node is already serving %d file requests, which is its limit: %w", fileReaders, redoubt.ErrUnavailable),
			Hint: "try again later, or use another node"}
	}
}

// browse has fn read the point of a request.
func (s *files) browse(ctx context.Context, r fileRequest, fn func(*openPoint) error) error {
	release, err := s.takeSlot(ctx, r.GetGroup())
	if err != nil {
		return err
	}
	defer release()
	id, name := redoubt.GroupID(r.GetGroup()), path.Clean("/"+string(r.GetPath()))
	p := &openPoint{files: s, ctx: ctx, group: id, path: name[1:]}
	if err := p.open(r.GetPoint()); err != nil {
		return err
	}
	defer func() { _ = p.view.Close() }() // a branch that fails to close stays listed as a test failover
	pos := p.name()
	p.extendDeadline()
	defer p.releaseAppliance()
	if err = fn(p); err == nil {
		return nil
	}
	hint := fmt.Sprintf("run `redoubt failover test %s %s` to open the recovery point as disks that you can mount", id, strings.Replace("--at "+pos, "--at "+branchPrefix, "--branch ", 1))
	missing := fmt.Sprintf("choose an earlier recovery point: `redoubt files versions %s PATH` shows which ones have the file", id)
	if s.archived != nil {
		hint, missing = fmt.Sprintf("to open the point as disks that you can mount, use `redoubt archive serve %s`", id),
			fmt.Sprintf("check the name with `redoubt archive files ls %s DIRECTORY`, or choose an earlier recovery point", id)
	}
	if errors.Is(err, redoubt.ErrNotFound) {
		hint = cmp.Or(p.volumeHint, missing)
	}
	// A warning may be the reason why the file is missing or damaged.
	hint = strings.Join(append(p.warnings, cmp.Or(redoubt.Hint(err), hint)), "; ")
	return &redoubt.Error{Op: fmt.Sprintf("read %q at recovery point %s of", name, pos), Object: string(id), Err: err, Hint: hint}
}

// open sets the view of the point that spec selects, and what is known about that point.
func (p *openPoint) open(spec string) error {
	if p.archived != nil {
		p.view, p.time = p.archived.Open(p.ctx), p.archived.Time
		return nil
	}
	spec, isBranch := strings.CutPrefix(spec, branchPrefix)
	if stored := strings.Contains(spec, ":"); isBranch && !stored { // the ID of a stored branch is its last point
		p.branch = spec
		b, err := p.openBranch(p.ctx)
		if err == nil {
			p.view, p.time, p.warnings = b, b.in.Time, p.target.testWarnings(p.ctx, b.in)
		}
		return err
	}
	ctx, read := cluster.ReadOnly(p.ctx)
	found, err := p.target.find(ctx, p.group, spec)
	if err != nil {
		return err
	}
	if p.view, err = p.target.Store.View(ctx, p.group, found.Position); err != nil {
		return err
	}
	p.ctx, p.time, p.noLeader = ctx, found.Time, read.NoLeader()
	p.warnings = p.target.foundWarnings(ctx, p.group, found)
	return nil
}

// name returns the text that selects the same point in another request.
func (p *openPoint) name() string {
	if p.branch != "" {
		return branchPrefix + p.branch
	}
	return p.view.Position().String()
}

func (p *openPoint) extendDeadline() { p.deadline = time.Now().Add(filePatience) }

var errStillStarting = errors.New("libguestfs is still starting")

// ListFiles lists the volumes of a point, a directory, or one file.
func (s *files) ListFiles(ctx context.Context, r *adminv1.ListFilesRequest) (out *adminv1.ListFilesResponse, err error) {
	if s.atHost() {
		c, err := s.dialSite(ctx, r.GetGroup())
		if err != nil {
			return nil, err
		}
		return callOnce(ctx, c, 0, client.ListFiles, r)
	}
	err = s.browse(ctx, r, func(p *openPoint) error {
		out = &adminv1.ListFilesResponse{Point: p.name(), Time: stamp(p.time), NoLeader: p.noLeader, Directory: true, Warnings: p.warnings}
		if p.path == "" {
			out.Entries = p.volumeEntries()
			return nil
		}
		began, wait := time.Now(), time.Duration(r.GetWaitSeconds())*time.Second
		p.starting = func(phase string) error {
			if wait == 0 || time.Since(began) < wait {
				return nil
			}
			out.Waiting, out.Warnings = phase, nil
			return errStillStarting
		}
		f, err := p.lookup(p.sharedAppliance)
		if errors.Is(err, errStillStarting) {
			return nil
		} else if err != nil {
			return err
		}
		out.Warnings = p.warnings
		if out.Directory = f.Info().Type() == guestfs.Directory; !out.Directory {
			out.Entries = append(out.Entries, fileEntry(f.Info()))
			out.Warnings = append(out.Warnings, p.contentWarnings(f.Info())...)
			return nil
		}
		if r.GetSearch() != "" {
			return search(f, r.GetSearch(), out)
		}
		entries, more, err := f.List(string(r.GetAfter()), filePage)
		for _, e := range entries {
			out.Entries = append(out.Entries, fileEntry(e.Info()))
		}
		out.Truncated = more
		return err
	})
	return out, err
}

// search lists the files below dir whose names contain text.
func search(dir guestfs.Node, text string, out *adminv1.ListFilesResponse) error {
	deadline := time.Now().Add(searchTime)
	found, complete, err := guestfs.Find(dir, text, filePage, searchEntries, func() bool { return time.Now().After(deadline) })
	for _, i := range found {
		out.Entries = append(out.Entries, fileEntry(i))
	}
	if !complete {
		out.Warnings = append(out.Warnings, fmt.Sprintf("the search is incomplete: it stops after %d results, %d files or %s, and skips damaged directories; search in a subdirectory, or for a longer name", filePage, searchEntries, searchTime))
	}
	return err
}

// ReadFile streams a regular file, without its holes.
func (s *files) ReadFile(ctx context.Context, r *adminv1.ReadFileRequest, out *connect.ServerStream[adminv1.ReadPointResponse]) error {
	if s.atHost() {
		return streamFromSite(ctx, s, client.ReadFile, r, out)
	}
	return s.browse(ctx, r, func(p *openPoint) error {
		f, err := p.lookup(p.sharedAppliance)
		if err != nil {
			return err
		}
		if err := f.Info().Expect(guestfs.Regular); err != nil {
			return err
		}
		header := &adminv1.PointHeader{Position: admin.FromPosition(p.view.Position()), Time: stamp(p.time), Size: uint64(f.Info().Size), NoLeader: p.noLeader, Warnings: p.warnings}
		return sendPoint(out, header, func(send sendData) error {
			return f.EachData(func(off uint64, data []byte) error {
				defer p.extendDeadline()
				return send(off, data)
			})
		})
	})
}

// lookup finds the request's path. If the volume needs libguestfs, it calls acquire to set p.appliance.
func (p *openPoint) lookup(acquire func() error) (_ guestfs.Node, err error) {
	volume, rest, _ := strings.Cut(p.path, "/")
	name, _, _ := strings.Cut(volume, ":")
	var all []guestfs.Volume
	if disk, ok := findDisk(p.view.Disks(), name); ok {
		all, err = p.volumes(disk)
	}
	i := slices.IndexFunc(all, func(v guestfs.Volume) bool { return volumeName(name, v) == volume })
	if i < 0 {
		var names []string
		for _, e := range p.volumeEntries() {
			names = append(names, "/"+string(e.Name))
		}
		p.volumeHint = "a path must begin with a volume name (" + strings.Join(names, ", ") + "); on the protected host, it can also begin with the volume's mount point"
		return nil, cmp.Or(err, fmt.Errorf("volume %q: %w", volume, redoubt.ErrNotFound))
	}
	format, err := all[i].Format()
	if err != nil {
		return nil, err
	}
	var root guestfs.Node
	if needsAppliance(format) {
		root, err = p.applianceRoot(volume, format, acquire)
	} else {
		root, err = p.ext4Root(all[i])
	}
	if err != nil {
		return nil, err
	}
	return guestfs.Lookup(root, rest)
}

func (p *openPoint) ext4Root(v guestfs.Volume) (guestfs.Node, error) {
	in, err := guestfs.Open(v)
	if err != nil {
		return nil, err
	}
	if in.Warning != "" {
		p.warnings = append(p.warnings, in.Warning)
	}
	return in.Root()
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
			var err error
			if needsAppliance(format) {
				err = appliance.Check(format)
			} else {
				_, err = guestfs.Open(v)
			}
			if err != nil {
				e.Problem = problem(cmp.Or(tableErr, err).Error())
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
func fileEntry(i guestfs.Info) *adminv1.FileEntry {
	kinds := map[uint32]string{guestfs.Regular: "file", guestfs.Directory: "directory", guestfs.Symlink: "link"}
	e := &adminv1.FileEntry{Name: []byte(i.Name), Kind: cmp.Or(kinds[i.Type()], "special"), Size: uint64(i.Size),
		Mode: i.Mode & 0o777, Target: []byte(i.Target), Format: i.Format, Problem: problem(i.Problem)}
	if i.Volume {
		e.Kind = "volume"
	} else if t := timestamppb.New(i.Modified); i.Mode != 0 && t.IsValid() {
		e.Modified = t
	}
	return e
}

func problem(text string) string {
	return strings.ToValidUTF8(strings.TrimSuffix(text, ": "+redoubt.ErrInvalid.Error()), "?")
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
	if !d.deadline.IsZero() && time.Now().After(d.deadline) {
		return 0, fmt.Errorf("the file system took more than %s to read: %w", filePatience, redoubt.ErrUnavailable)
	}
	if err := d.view.ReadAt(d.id, p, uint64(off)); err != nil {
		return 0, err
	}
	return len(p), nil
}
