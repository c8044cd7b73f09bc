package guestfs

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// Limits of what is read to tell two states apart.
const (
	MaxComparedSize  = 32 << 20 // of a file that is read completely
	comparedPrefix   = 1 << 20  // bytes that are read of a larger file
	MaxComparedNames = 10000    // of a directory
)

// State is what a path held in one recovery point. A nil State means that the path did not exist.
type State struct {
	Info
	// Partial is set if the file is too large to be read completely. Its times then stand in for its content.
	Partial bool

	digest [sha256.Size]byte // of a file's content, or of a directory's names
	names  int
}

var errEnough = errors.New("the rest is not needed")

// readState reads the state of n. If n is a directory, it passes its entries to listed, which may be nil.
func readState(n Node, listed func(entries []Node, more bool)) (*State, error) {
	s, h := &State{Info: n.Info()}, sha256.New()
	switch {
	case s.Problem != "":
	case s.Type() == Directory:
		entries, more, err := n.List("", MaxComparedNames)
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			fmt.Fprint(h, e.Info().Name, "/")
		}
		if s.Partial, s.names = more, len(entries); listed != nil {
			listed(entries, more)
		}
	case s.Type() == Regular:
		s.Partial = s.Size > MaxComparedSize
		var zeros [sector]byte
		var at [8]byte
		err := n.EachData(func(off uint64, data []byte) error {
			for block := range slices.Chunk(data, sector) {
				if s.Partial && off >= comparedPrefix {
					return errEnough
				}
				if !bytes.Equal(block, zeros[:len(block)]) { // Zeros are the same content as a hole.
					binary.BigEndian.PutUint64(at[:], off)
					h.Write(at[:])
					h.Write(block)
				}
				off += sector
			}
			return nil
		})
		if err != nil && !errors.Is(err, errEnough) {
			return nil, err
		}
	}
	h.Sum(s.digest[:0])
	return s, nil
}

func (s *State) readable() bool { return s != nil && s.Problem == "" }

func (s *State) is(fileType uint32) bool { return s.readable() && s.Type() == fileType }

func (s *State) empty() bool { return s.is(Regular) && s.Size == 0 }

// gone reports whether the path was deleted, or is a directory with nothing in it.
func (s *State) gone() bool { return s == nil || s.is(Directory) && s.names == 0 }

func sameTimes(a, b *State) bool {
	return a.readable() && b.readable() && a.Modified.Equal(b.Modified) && a.Changed.Equal(b.Changed)
}

// sameContent compares two readable states.
func sameContent(a, b *State) bool {
	if a.Partial && !a.Modified.Equal(b.Modified) || a.Type() == Regular && a.Size != b.Size {
		return false
	}
	return a.digest == b.digest && a.Target == b.Target
}

// sameVersion ignores the times, which reach the disk before or after the data, inode numbers, which
// FAT invents at each mount, and the text of problems, which may name the point.
func sameVersion(a, b *State) bool {
	if !a.readable() || !b.readable() {
		return (a == nil) == (b == nil) && a.readable() == b.readable()
	}
	sameAccess := a.Mode == b.Mode && a.UID == b.UID && a.GID == b.GID
	return sameAccess && sameContent(a, b) && (!a.Partial || sameTimes(a, b))
}

// untouched reports whether there is no sign of a change between two states, not even one that was undone.
func untouched(a, b *State) bool { return sameVersion(a, b) && (!a.readable() || sameTimes(a, b)) }
