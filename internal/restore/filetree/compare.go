package filetree

import (
	"bytes"
	"cmp"
	"iter"
	"maps"
	"strings"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"
)

// Difference is a set of ways in which a path differs between two trees.
type Difference uint

// Added, Deleted and Retyped each occur alone.
const (
	Added   Difference = 1 << iota // only the second tree has the path
	Deleted                        // only the first tree has it
	Retyped                        // it has another type, for example a link in place of a file
	Content                        // a regular file has other content
	// Unconfirmed means that a regular file has the same size, but its times or its inode differ or are
	// unknown. Only its content can show whether it has changed.
	Unconfirmed
	Target // of a symbolic link, or the number of a device
	Mode
	Owner      // or group
	Attributes // ACLs or extended attributes
)

// Pair is one path in two trees.
type Pair struct {
	Path     string // relative to the top, which is "."
	Old, New *Item  // nil if that tree lacks the path
	Differs  Difference
	// Unknown is set if one of the trees cannot show the path or all that is in it, and only Path is then
	// valid too. Nothing more below the path is reported. A directory may have been reported before.
	Unknown *Item
}

// Compare calls fn for every path of two trees, including those that do not differ, in the order of a
// listing. It reads no content, and keeps one entry of each tree in memory.
//
// A node serves a host only two requests at a time, and a Stored listing is one of them.
func Compare(old, next Listing, fn func(Pair) error) error {
	a, b := newCursor(old), newCursor(next)
	defer a.stop()
	defer b.stop()
	a.advance()
	b.advance()
	for a.err == nil && b.err == nil && (a.item != nil || b.item != nil) {
		p := firstPair(a.item, b.item)
		if err := fn(p); err != nil {
			return err
		}
		if p.Unknown != nil {
			a.skip(p.Path)
			b.skip(p.Path)
		}
		if p.Old != nil {
			a.advance()
		}
		if p.New != nil {
			b.advance()
		}
	}
	return cmp.Or(a.err, b.err)
}

// firstPair returns the pair for the path that comes first. One of the items may be nil.
func firstPair(a, b *Item) Pair {
	if a != nil && b != nil {
		if order := comparePaths(a.Path, b.Path); order < 0 {
			b = nil
		} else if order > 0 {
			a = nil
		}
	}
	name := string(cmp.Or(a, b).Path)
	for _, i := range []*Item{b, a} {
		if i != nil && i.Problem != "" {
			return Pair{Path: name, Unknown: i}
		}
	}
	return Pair{Path: name, Old: a, New: b, Differs: differences(a, b)}
}

// comparePaths puts a directory's entries directly after it, so "a/z" precedes "a.b".
func comparePaths(a, b []byte) int {
	if string(a) == "." {
		a = nil
	}
	if string(b) == "." {
		b = nil
	}
	for i := range min(len(a), len(b)) {
		switch {
		case a[i] == b[i]:
		case a[i] == '/':
			return -1
		case b[i] == '/':
			return 1
		default:
			return cmp.Compare(a[i], b[i])
		}
	}
	return cmp.Compare(len(a), len(b))
}

func differences(a, b *Item) (d Difference) {
	switch {
	case a == nil:
		return Added
	case b == nil:
		return Deleted
	case a.Type() != b.Type():
		return Retyped
	}
	// Programs can set a file's modification time, but not its change time.
	untouched := a.Changed != nil && proto.Equal(a.Changed, b.Changed) && proto.Equal(a.Modified, b.Modified) && a.Inode == b.Inode
	if a.Type() == unix.S_IFREG && a.Size != b.Size {
		d |= Content
	} else if a.Type() == unix.S_IFREG && !untouched {
		d |= Unconfirmed
	}
	if !bytes.Equal(a.Target, b.Target) || a.Major != b.Major || a.Minor != b.Minor {
		d |= Target
	}
	if a.Mode != b.Mode && a.Type() != unix.S_IFLNK {
		d |= Mode
	}
	if a.Uid != b.Uid || a.Gid != b.Gid {
		d |= Owner
	}
	// A mounted file system can show labels that it does not store, and hide attributes that it does.
	if !untouched && !maps.Equal(a.attributes(), b.attributes()) {
		d |= Attributes
	}
	return d
}

func (i *Item) attributes() map[string]string {
	all := map[string]string{}
	for _, a := range i.Attributes {
		all[string(a.Name)] = string(a.Value)
	}
	return all
}

// cursor is a position in a listing. Its item is nil at the end.
type cursor struct {
	next func() (*Item, error, bool)
	stop func()
	item *Item
	err  error
}

func newCursor(l Listing) *cursor {
	c := &cursor{}
	c.next, c.stop = iter.Pull2(l)
	return c
}

func (c *cursor) advance() { c.item, c.err, _ = c.next() }

// skip passes over dir and everything in it.
func (c *cursor) skip(dir string) {
	for c.item != nil && (dir == "." || strings.HasPrefix(string(c.item.Path)+"/", dir+"/")) {
		c.advance()
	}
}
