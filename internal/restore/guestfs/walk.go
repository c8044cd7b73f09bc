package guestfs

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
)

// Limits of a walk. They bound its memory, whatever the file system contains.
const (
	walkPage    = 10000     // entries of a directory that are listed at a time
	maxListed   = 128 << 20 // bytes of entries that are listed and not yet visited
	maxLinked   = 128 << 20 // bytes of the table of hard links
	listedBytes = 1024      // the memory of a listed entry, without its name and target
	linkedBytes = 64        // the memory of an entry in the table of hard links, without its path
)

// MaxPath bounds the bytes of a path in a walk. It leaves room for a prefix below PATH_MAX.
const MaxPath = 4000

// Item is a file that Walk has found.
type Item struct {
	Node
	Path     string // relative to the top of the walk, which is "."
	HardLink string // the Path of an earlier item that is the same file
	Linked   bool   // later items may name this one in HardLink
}

// Visitor receives the items of a walk.
type Visitor interface {
	// Visit is called for a directory before its entries, which follow in the order of their names.
	Visit(Item) error
	// Damaged reports a file or directory that cannot be read completely. It may follow a Visit of the same path.
	Damaged(path, problem string) error
}

// Walk visits top and everything below it. Every path is unique and has only directories as its
// parents. If the listing of a directory or a Visit fails with redoubt.ErrCorrupt or
// redoubt.ErrInvalid, the path is reported as damaged and the walk continues.
func Walk(top Node, v Visitor) error {
	if top.Info().Volume {
		return fmt.Errorf("the path is a volume group, so add the name of a logical volume: %w", redoubt.ErrInvalid)
	}
	w := &walk{visitor: v, links: map[FileID]string{}}
	return w.visit(top, ".")
}

type walk struct {
	visitor        Visitor
	parents        []FileID
	links          map[FileID]string
	listed, linked int // bytes
}

func (w *walk) visit(n Node, name string) error {
	i := n.Info()
	var err error
	switch problem := w.problem(i, name); {
	case problem != "":
		return w.visitor.Damaged(name, problem)
	case i.Type() == Directory:
		err = w.directory(n, name)
	default:
		err = w.file(n, name)
	}
	if errors.Is(err, redoubt.ErrCorrupt) || errors.Is(err, redoubt.ErrInvalid) {
		return w.visitor.Damaged(name, err.Error())
	}
	return err
}

var fileTypes = []uint32{Regular, Directory, Symlink, unix.S_IFIFO, unix.S_IFSOCK, unix.S_IFCHR, unix.S_IFBLK}

// problem says why a file cannot be visited, or returns "".
func (w *walk) problem(i Info, name string) string {
	switch {
	case i.Problem != "":
		return i.Problem
	case len(name) > MaxPath:
		return fmt.Sprintf("the path is longer than %d bytes", MaxPath)
	case !slices.Contains(fileTypes, i.Type()):
		return "the file has an unknown type"
	case i.Type() == Symlink && (i.Target == "" || strings.Contains(i.Target, "\x00")):
		return "the symbolic link has an invalid target"
	case i.Type() == Directory && slices.Contains(w.parents, i.ID):
		return "the directory contains itself"
	}
	return ""
}

// file visits anything but a directory. Once the table of hard links is full, further links become copies.
func (w *walk) file(n Node, name string) error {
	i, item := n.Info(), Item{Node: n, Path: name}
	if i.Links > 1 {
		item.HardLink = w.links[i.ID]
		item.Linked = item.HardLink == "" && w.linked < maxLinked
	}
	err := w.visitor.Visit(item)
	if err == nil && item.Linked {
		w.links[i.ID] = name
		w.linked += linkedBytes + len(name)
	}
	return err
}

func (w *walk) directory(n Node, name string) error {
	if err := w.visitor.Visit(Item{Node: n, Path: name}); err != nil {
		return err
	}
	w.parents = append(w.parents, n.Info().ID)
	defer func(listed int) { w.parents, w.listed = w.parents[:len(w.parents)-1], listed }(w.listed)
	for last, more, listed := "", true, w.listed; more; w.listed = listed {
		var page []Node
		var err error
		if page, more, err = n.List(last, walkPage); err != nil {
			return err
		}
		for _, e := range page {
			w.listed += listedBytes + len(e.Info().Name) + len(e.Info().Target)
		}
		if w.listed > maxListed {
			return fmt.Errorf("too many large directories are nested here, so copy this one separately: %w", redoubt.ErrInvalid)
		}
		if more && len(page) == 0 {
			return damaged("a directory has no end")
		}
		for _, e := range page {
			next := e.Info().Name
			if next <= last || next == "." || next == ".." || strings.ContainsAny(next, "/\x00") {
				return damaged("a directory has an invalid or repeated name")
			}
			if err := w.visit(e, path.Join(name, next)); err != nil {
				return err
			}
			last = next
		}
	}
	return nil
}
