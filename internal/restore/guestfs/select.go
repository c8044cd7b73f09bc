package guestfs

import (
	"bytes"
	"errors"
	"maps"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// maxLookups is how many names of a directory are looked up one by one. Each lookup reads the whole
// directory, so listing it is faster for more names.
const maxLookups = 32

// Select returns dir as if it contained nothing but those of the given relative paths that exist.
// Without paths it hides nothing.
func Select(dir Node, paths [][]byte) Node {
	if len(paths) == 0 {
		return dir
	}
	s := selection{dir, map[string][][]byte{}}
	for _, p := range paths {
		name, rest, deeper := bytes.Cut(p, []byte("/"))
		below := s.below[string(name)]
		if deeper {
			below = append(below, rest)
		}
		s.below[string(name)] = below
	}
	for _, invalid := range []string{"", ".", ".."} {
		delete(s.below, invalid)
	}
	return s
}

type selection struct {
	Node
	below map[string][][]byte // the selected paths within each selected entry
}

func (s selection) List(after string, limit int) (out []Node, more bool, err error) {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(s.below)), func(name string) bool { return name <= after })
	if more = len(names) > limit; more {
		names = names[:limit]
	}
	if len(names) > maxLookups {
		out, err = s.filter(names)
	} else {
		out, err = s.lookUp(names)
	}
	if err == nil && more && len(out) == 0 {
		return s.List(names[len(names)-1], limit)
	}
	for i, n := range out {
		out[i] = Select(n, s.below[n.Info().Name])
	}
	return out, more, err
}

func (s selection) lookUp(names []string) (out []Node, err error) {
	for _, name := range names {
		switch child, err := s.Child(name); {
		case err == nil:
			out = append(out, child)
		case errors.Is(err, redoubt.ErrCorrupt): // a listing shows which entries are still readable
			return s.filter(names)
		case !errors.Is(err, redoubt.ErrNotFound):
			return nil, err
		}
	}
	return out, nil
}

// filter lists the part of the directory that has the sorted names.
func (s selection) filter(names []string) (out []Node, err error) {
	after := names[0][:len(names[0])-1]
	for more := true; more && after < names[len(names)-1]; {
		var page []Node
		if page, more, err = s.Node.List(after, walkPage); err != nil {
			return nil, err
		}
		if more && (len(page) == 0 || page[len(page)-1].Info().Name <= after) {
			return nil, damaged("a directory has no end")
		}
		for _, e := range page {
			after = e.Info().Name
			if _, selected := slices.BinarySearch(names, after); selected {
				out = append(out, e)
			}
		}
	}
	return out, nil
}
