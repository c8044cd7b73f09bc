// Package filerestore puts the files of a recovery point back onto the protected host.
//
// An administrator on the host restores files under their own names. The secondary site is trusted
// less, because it chooses both the path and the content. A restore that it orders only creates a
// new directory that nobody but root can enter, without devices, setuid files or capabilities.
// Programs that run as root may load code from new subdirectories, so that directory is beside the
// original only among an ordinary user's files, and otherwise at the top of the volume.
//
// The daemon leaves such a restore to a helper process. Its own sandbox forbids setting owners and
// writing to /home, and it could not exit while one of its threads waits for a disk that it serves.
package filerestore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/restore/filetree"
)

// Name returns the name in p.Dir for a copy from the given time: the original's, if that is free or
// is to be replaced. If parents of the original are missing too, it returns the name of the highest
// one, and in below the path from there.
func (p *Place) Name(at time.Time, replace bool) (name, below string) {
	name, below, _ = strings.Cut(p.Rest, "/")
	switch {
	case replace || below != "":
		return cmp.Or(name, "."), below
	case name == "":
		return freeName(p.Dir, "redoubt-", at), ""
	case exists(p.Dir, name):
		return freeName(p.Dir, strings.ToValidUTF8(name[:min(len(name), 220)], "_")+".", at), "" // at most 255 bytes
	}
	return name, ""
}

func exists(dir *os.File, name string) bool {
	return unix.Fstatat(int(dir.Fd()), name, new(unix.Stat_t), unix.AT_SYMLINK_NOFOLLOW) == nil
}

func freeName(dir *os.File, prefix string, at time.Time) string {
	first := prefix + at.UTC().Format("restored-20060102T150405Z")
	name := first
	for i := 2; exists(dir, name); i++ {
		name = fmt.Sprint(first, "-", i)
	}
	return name
}

// newPrivateDir creates the directory for a restore that the site has ordered. It may change p.Dir,
// which is the parent of the result.
func (p *Place) newPrivateDir() (*os.File, error) {
	var st unix.Stat_t
	if err := unix.Fstat(int(p.Dir.Fd()), &st); err != nil || st.Uid == 0 {
		top, err := p.mount.open(nil, p.mount.Point)
		if err != nil {
			return nil, err
		}
		_, p.Dir = p.Dir.Close(), top
	}
	name := freeName(p.Dir, "redoubt-", time.Now())
	if err := unix.Mkdirat(int(p.Dir.Fd()), name, 0o700); err != nil {
		return nil, &fs.PathError{Op: "create a directory in", Path: p.Dir.Name(), Err: err}
	}
	return p.openPrivateDir(name)
}

// openPrivateDir opens a directory in p.Dir, provided that no other user can enter it.
func (p *Place) openPrivateDir(name string) (*os.File, error) {
	dir, err := p.mount.open(p.Dir, name)
	if err != nil {
		return nil, err
	}
	// The owner of the parent can replace the directory, and some file systems ignore its mode.
	var st unix.Stat_t
	if err := unix.Fstat(int(dir.Fd()), &st); err != nil || int(st.Uid) != os.Geteuid() || st.Mode&0o077 != 0 {
		return nil, errors.Join(fmt.Errorf("other users can enter the new directory %q: %w", dir.Name(), redoubt.ErrState), dir.Close())
	}
	return dir, nil
}

// siteSilence bounds the wait for each message from a node during a restore that the site has ordered.
const siteSilence = 10 * time.Minute

// restoreForSite carries out an order of the site. c is a client of this host's daemon.
func restoreForSite(ctx context.Context, c *admin.Client, r *adminv1.RestoreFilesRequest) (*adminv1.RestoreFilesResponse, error) {
	h, err := FindHost(ctx, c, r.Group)
	if h == nil || err != nil {
		return nil, cmp.Or(err, fmt.Errorf("the host does not protect group %s: %w", r.Group, redoubt.ErrNotFound))
	}
	name := path.Clean("/" + string(r.Path))
	if !h.startsWithDisk(name) {
		name = h.VolumePath(name)
	}
	p, err := h.Locate(name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = p.Dir.Close() }()
	point, warnings := r.Point, AwaitBacklog(ctx, c, r.Group, r.Point)
	if point == "" {
		var more []string
		if point, more, err = NewestPoint(ctx, c, r.Group, name, siteSilence, func(string) {}); err != nil {
			return nil, &redoubt.Error{Op: "choose a recovery point of", Object: r.Group, Err: err, Hint: strings.Join(append(warnings, redoubt.Hint(err)), "; ")}
		}
		warnings = slices.Concat(warnings, more, OfferPrevious(ctx, c, r.Group, name, p))
	}
	dir, err := p.newPrivateDir()
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	out, err := copyForSite(ctx, Source{Client: c, Group: r.Group, Point: point, Path: name, Host: h, Command: "redoubt files restore", At: r.Point}, dir)
	if err != nil {
		if errors.Is(err, unix.ENOSPC) { // Applications need the space more than an incomplete copy does.
			_ = os.RemoveAll(path.Join(filetree.PathOf(dir), path.Base(name))) // If this fails, the hint below names the copy.
		}
		if empty := unix.Unlinkat(int(p.Dir.Fd()), path.Base(dir.Name()), unix.AT_REMOVEDIR) == nil; empty {
			return nil, err
		}
		return nil, &redoubt.Error{Op: "restore files of", Object: r.Group, Err: err,
			Hint: fmt.Sprintf("the incomplete copy is in %q on the host; `redoubt files restore` on the host names the files that fail", dir.Name())}
	}
	out.Original, out.Warnings = []byte(p.Original), append(warnings, out.Warnings...)
	return out, nil
}

// copyForSite copies a path into dir, with the files that belong to it.
func copyForSite(ctx context.Context, s Source, dir *os.File) (*adminv1.RestoreFilesResponse, error) {
	listing, cancel := context.WithTimeout(ctx, siteSilence)
	defer cancel()
	listed, err := s.list(listing, s.Path)
	if err != nil {
		return nil, err
	}
	s.Point = listed.Point // The order may name it by a relative time.
	out := &adminv1.RestoreFilesResponse{Restored: []byte(path.Join(dir.Name(), path.Base(s.Path))), Point: listed.Point, Time: listed.Time, Warnings: listed.Warnings}
	extract := func(i *Inspector) error {
		x, err := filetree.NewExtractorIn(dir, path.Base(i.Path), filetree.Options{})
		if err != nil {
			return err
		}
		i.TreeSink = x
		err = s.Client.CopyTree(ctx, &adminv1.ReadTreeRequest{Group: s.Group, Point: i.Point, Path: []byte(i.Path)}, siteSilence, i)
		if err = cmp.Or(err, x.Close(), x.Incomplete()); err != nil {
			return err
		}
		out.Entries, out.Size, out.Warnings = out.Entries+x.Restored, out.Size+x.Size, append(out.Warnings, x.Notes()...)
		return nil
	}
	i := &Inspector{Source: s, Listed: listed}
	if err := extract(i); err != nil {
		return nil, err
	}
	out.Warnings = append(out.Warnings, i.Warnings(ctx)...)
	suffixes, err := i.Companions(ctx, i.top.GetSize())
	for _, suffix := range suffixes {
		companion := &Inspector{Source: i.Source}
		companion.Path += suffix
		if err := extract(companion); err != nil {
			return nil, err
		}
		out.Warnings = append(out.Warnings, CompanionWarning(string(out.Restored), suffix))
	}
	return out, err
}
