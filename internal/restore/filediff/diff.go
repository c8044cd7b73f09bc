// Package filediff finds what changed in a file or a directory between two recovery points, or between
// a point and the live file system.
//
// It first compares the listings of the two trees. A file whose size, inode, modification time and change
// time are all the same counts as unchanged, and is not read. Other files are read in batches, one tree
// after the other, because a node serves a host only two requests at a time.
package filediff

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io/fs"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/internal/restore/filetree"
)

const (
	// MaxText is the size of the largest file whose lines are compared.
	MaxText = 4 << 20

	batchFiles = 2000
	batchBytes = 32 << 20
)

// Tree is one side of a comparison.
type Tree interface {
	// List returns the entries without reading their content.
	List(ctx context.Context) filetree.Listing
	// read passes the content of regular files to their readers, by path. It sets the error of each
	// reader whose file it cannot read.
	read(ctx context.Context, files map[string]*reader) error
}

// Options says what a comparison reads.
type Options struct {
	Text       bool // return the content of the text files that differ
	AllContent bool // compare the content of files that look unchanged too; a single file always is
}

// Change is a path that differs, or that cannot be compared. Its Differs never has filetree.Unconfirmed.
type Change struct {
	filetree.Pair
	// Form is set if Options.Text is, and a regular file was added, deleted or has other content.
	Form             Form
	OldText, NewText []byte // if Form is Text
}

// Form says whether the lines of a file can be compared.
type Form string

// A file is binary if it contains a zero byte, and large if it exceeds MaxText.
const (
	Text   Form = "text"
	Binary Form = "binary"
	Large  Form = "large"
)

// Compare calls fn for each change from old to next, in the order of a listing. It returns
// ErrNoTree if neither tree exists.
func Compare(ctx context.Context, old, next Tree, o Options, fn func(Change) error) error {
	c := &comparison{old: old, next: next, o: o, fn: fn}
	c.reset()
	exists := false
	err := filetree.Compare(old.List(ctx), next.List(ctx), func(p filetree.Pair) error {
		exists = true
		return cmp.Or(ctx.Err(), c.add(ctx, p))
	})
	if err == nil && !exists {
		return ErrNoTree
	} else if err != nil {
		return err
	}
	return c.flush(ctx)
}

// ErrNoTree reports that neither side of a comparison has the path.
var ErrNoTree = errors.New("neither side has the path")

type comparison struct {
	old, next Tree
	o         Options
	fn        func(Change) error

	// The current batch.
	pairs              []filetree.Pair
	oldFiles, newFiles map[string]*reader
	bytes              uint64
}

func (c *comparison) reset() {
	c.pairs, c.oldFiles, c.newFiles, c.bytes = nil, map[string]*reader{}, map[string]*reader{}, 0
}

func regular(i *filetree.Item) bool { return i != nil && i.Type() == unix.S_IFREG }

func large(p filetree.Pair) bool {
	return regular(p.Old) && p.Old.Size > MaxText || regular(p.New) && p.New.Size > MaxText
}

// otherContent reports whether a regular file is known to have been added, deleted or rewritten.
func otherContent(p filetree.Pair) bool {
	return p.Differs&(filetree.Added|filetree.Deleted|filetree.Content) != 0 && (regular(p.Old) || regular(p.New))
}

// add puts a pair into the batch, unless it looks unchanged.
func (c *comparison) add(ctx context.Context, p filetree.Pair) error {
	if sameSize := regular(p.Old) && regular(p.New) && p.Differs&filetree.Content == 0; sameSize && (c.o.AllContent || p.Path == ".") {
		p.Differs |= filetree.Unconfirmed
	}
	if p.Differs == 0 && p.Unknown == nil {
		return nil
	}
	c.pairs = append(c.pairs, p)
	if needed := p.Differs&filetree.Unconfirmed != 0 || c.o.Text && otherContent(p); needed && !large(p) {
		c.request(c.oldFiles, p.Old)
		c.request(c.newFiles, p.New)
	}
	if len(c.pairs) < batchFiles && c.bytes < batchBytes {
		return nil
	}
	return c.flush(ctx)
}

func (c *comparison) request(files map[string]*reader, i *filetree.Item) {
	if i != nil {
		files[string(i.Path)] = &reader{limit: i.Size} // a live file may have grown since
		c.bytes += i.Size + uint64(len(i.Path))
	}
}

// flush reads the files of the batch, and reports its changes.
func (c *comparison) flush(ctx context.Context) error {
	defer c.reset()
	if err := c.read(ctx, c.oldFiles, c.newFiles); err != nil {
		return err
	}
	for _, p := range c.pairs {
		a, b := c.oldFiles[p.Path], c.newFiles[p.Path]
		if p.Differs&filetree.Unconfirmed != 0 && large(p) {
			var err error
			if a, b, err = c.digests(ctx, p); err != nil {
				return err
			}
		}
		if change := c.conclude(p, a, b); change.Differs != 0 || change.Unknown != nil {
			if err := c.fn(change); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *comparison) read(ctx context.Context, oldFiles, newFiles map[string]*reader) (err error) {
	if len(oldFiles) > 0 {
		err = c.old.read(ctx, oldFiles)
	}
	if len(newFiles) > 0 && err == nil {
		err = c.next.read(ctx, newFiles)
	}
	return err
}

// digests reads ever longer parts of a large file in both trees, until they differ or are complete.
// A database that changed near its start is therefore not read to its end.
func (c *comparison) digests(ctx context.Context, p filetree.Pair) (a, b *reader, err error) {
	const growth = 16
	for limit := min(p.Old.Size, MaxText/4); ; limit *= growth {
		if limit > p.Old.Size/4 {
			limit = p.Old.Size
		}
		a, b = newDigester(limit), newDigester(limit)
		err = c.read(ctx, map[string]*reader{p.Path: a}, map[string]*reader{p.Path: b})
		if failed := cmp.Or(err, a.err, b.err) != nil; failed || limit == p.Old.Size || !bytes.Equal(a.result(), b.result()) {
			return a, b, err
		}
	}
}

// conclude decides on a pair. A reader is nil if the file was not read in that tree.
func (c *comparison) conclude(p filetree.Pair, a, b *reader) Change {
	if b != nil && errors.Is(b.err, fs.ErrNotExist) { // a live file was deleted after it was listed
		if p.New, p.Differs, b = nil, filetree.Deleted, nil; p.Old == nil {
			return Change{}
		}
	}
	for _, r := range []*reader{a, b} {
		if r != nil && r.err != nil {
			return Change{Pair: filetree.Pair{Path: p.Path, Unknown: &filetree.Item{Problem: r.err.Error(), Live: r.live}}}
		}
	}
	before, after := a.result(), b.result()
	if p.Differs&filetree.Unconfirmed != 0 && !bytes.Equal(before, after) {
		p.Differs |= filetree.Content
	}
	p.Differs &^= filetree.Unconfirmed
	switch {
	case !c.o.Text || !otherContent(p):
		return Change{Pair: p}
	case large(p):
		return Change{Pair: p, Form: Large}
	case bytes.IndexByte(before, 0) >= 0 || bytes.IndexByte(after, 0) >= 0:
		return Change{Pair: p, Form: Binary}
	}
	return Change{Pair: p, Form: Text, OldText: before, NewText: after}
}
