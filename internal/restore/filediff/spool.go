package filediff

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"os"

	"google.golang.org/protobuf/encoding/protodelim"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/restore/filetree"
)

// spoolMemory is how much of a listing is kept in memory. It holds about 50,000 entries.
const spoolMemory = 4 << 20

// spooled reads a stored listing to its end before it yields the first item.
func spooled(l filetree.Listing) filetree.Listing {
	return func(yield func(*filetree.Item, error) bool) {
		var s spool
		defer s.close()
		for i, err := range l {
			if err == nil {
				err = s.add(i)
			}
			if err != nil {
				yield(nil, err)
				return
			}
		}
		s.items(yield)
	}
}

// spool holds encoded items: the older ones in a temporary file without a name, and the rest in memory.
type spool struct {
	file   *os.File
	size   int64
	recent bytes.Buffer
}

func (s *spool) add(i *filetree.Item) error {
	m := &adminv1.ReadTreeResponse{Part: &adminv1.ReadTreeResponse_Entry{Entry: i.TreeEntry}}
	if i.Problem != "" {
		m.Part = &adminv1.ReadTreeResponse_Damage{Damage: &adminv1.TreeDamage{Path: i.Path, Problem: i.Problem}}
	}
	if _, err := protodelim.MarshalTo(&s.recent, m); err != nil || s.recent.Len() < spoolMemory {
		return err
	}
	if err := s.spill(); err != nil {
		return &redoubt.Error{Op: "store the list of files in", Object: os.TempDir(), Err: err, Hint: "set TMPDIR to a directory that has free space"}
	}
	return nil
}

func (s *spool) spill() (err error) {
	if s.file == nil {
		if s.file, err = os.CreateTemp("", "redoubt-diff"); err != nil {
			return err
		}
		if err := os.Remove(s.file.Name()); err != nil {
			return err
		}
	}
	n, err := s.recent.WriteTo(s.file)
	s.size += n
	return err
}

func (s *spool) items(yield func(*filetree.Item, error) bool) {
	in := bufio.NewReader(io.MultiReader(io.NewSectionReader(s.file, 0, s.size), &s.recent))
	for {
		var m adminv1.ReadTreeResponse
		err := protodelim.UnmarshalFrom(in, &m)
		i := &filetree.Item{TreeEntry: m.GetEntry()}
		if d := m.GetDamage(); d != nil {
			i.TreeEntry, i.Problem = &adminv1.TreeEntry{Path: d.Path}, d.Problem
		}
		if errors.Is(err, io.EOF) || !yield(i, err) || err != nil {
			return
		}
	}
}

func (s *spool) close() {
	if s.file != nil {
		_ = s.file.Close() // nothing in it is needed any more
	}
}
