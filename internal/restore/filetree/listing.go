package filetree

import (
	"cmp"
	"errors"
	"iter"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// Item is an entry of a tree, or the report that a path cannot be examined.
type Item struct {
	*adminv1.TreeEntry
	// Problem says why the path cannot be examined. Only the entry's path is then valid. If the listing
	// of a directory fails, this item follows the directory's entry and those that could be listed.
	Problem string
	Live    bool   // the problem is in a live listing
	Mount   bool   // the problem is that another file system is mounted there
	Device  uint64 // st_dev, in a live listing
}

// Type returns the type bits of the mode.
func (i *Item) Type() uint32 { return i.GetMode() & unix.S_IFMT }

func problemItem(path, problem string) *Item {
	return &Item{TreeEntry: &adminv1.TreeEntry{Path: []byte(path)}, Problem: cmp.Or(problem, "it cannot be read")}
}

// Listing yields the entries of a tree in the order of admin.TreeSink, and ends after an error.
// It is empty if the tree does not exist.
type Listing = iter.Seq2[*Item, error]

// Stored returns the listing of the tree that read sends to its sink, usually with
// admin.Client.CopyTree and a request that sets NoContent. The request stays open while the
// listing is read.
func Stored(read func(admin.TreeSink) error) Listing {
	return func(yield func(*Item, error) bool) {
		if err := read(listingSink(yield)); err != nil && !errors.Is(err, errEnough) {
			yield(nil, err)
		}
	}
}

// errEnough ends a stream whose remainder is not needed.
var errEnough = errors.New("the rest of the tree is not needed")

type listingSink func(*Item, error) bool

func (yield listingSink) send(i *Item) error {
	if !yield(i, nil) {
		return errEnough
	}
	return nil
}

func (yield listingSink) Entry(e *adminv1.TreeEntry) error { return yield.send(&Item{TreeEntry: e}) }

func (yield listingSink) Damage(d *adminv1.TreeDamage) error {
	return yield.send(problemItem(string(d.GetPath()), d.GetProblem()))
}

func (listingSink) Begin(*adminv1.TreeHeader) error { return nil }
func (listingSink) Data(uint64, []byte) error       { return nil }
func (listingSink) End() error                      { return nil }
