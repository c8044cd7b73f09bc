package guestfs

import (
	"fmt"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
)

// Entry is a name in a directory.
type Entry struct {
	Name string

	fs    *FS
	inode int64
}

// File reads what the name stands for.
func (e Entry) File() (*File, error) { return e.fs.inode(e.inode) }

func (f *File) child(name string) (*File, error) {
	var found Entry
	err := f.eachEntry(func(e Entry) {
		if e.Name == name {
			found = e
		}
	})
	switch {
	case found.inode != 0:
		return found.File()
	case err != nil:
		return nil, err
	}
	return nil, fmt.Errorf("%q: %w", name, redoubt.ErrNotFound)
}

// List returns the first limit entries of a directory, by name, of those behind after.
// Its memory depends on limit alone.
func (f *File) List(after string, limit int) (out []Entry, more bool, err error) {
	cut := func() {
		slices.SortFunc(out, func(a, b Entry) int { return strings.Compare(a.Name, b.Name) })
		out, more = out[:min(len(out), limit)], more || len(out) > limit
	}
	err = f.eachEntry(func(e Entry) {
		if e.Name > after {
			out = append(out, e)
		}
		if len(out) > 2*limit {
			cut()
		}
	})
	cut()
	return out, more, err
}

// eachEntry reads all blocks: those of a hash index look like unused entries.
func (f *File) eachEntry(fn func(Entry)) error {
	if !f.Mode.IsDir() {
		return f.node("").Info().Expect(Directory)
	}
	return f.EachData(func(_ uint64, b []byte) error {
		const head = 8
		if f.has(flagInline) {
			b = b[min(4, len(b)):] // the parent
		}
		for len(b) >= head {
			length, end := le16(b, 4), head+int64(b[6])
			if f.fs.blockSize == 64<<10 && (length == 0 || length == 0xffff) {
				length = f.fs.blockSize
			}
			if length < end || length > int64(len(b)) {
				return damaged("a directory entry has an invalid length")
			}
			if e := (Entry{string(b[head:end]), f.fs, le32(b, 0)}); e.inode != 0 && e.Name != "." && e.Name != ".." {
				if e.Name == "" || strings.ContainsAny(e.Name, "/\x00") {
					return damaged("a file has an invalid name")
				}
				fn(e)
			}
			b = b[length:]
		}
		return nil
	})
}
