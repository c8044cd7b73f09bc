package export

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/timeline"
)

// However production ends, a write that only its folder has stays readable until it is dropped.
func TestUnstoredWritesAreKept(t *testing.T) {
	cancel := func(s *oneNode) {
		_, err := s.options.Node.Propose(s.Context(), catalog.CancelFailover{Group: "g", NewEpoch: 3})
		s.check(err)
	}
	for name, end := range map[string]func(*oneNode, *Instance){
		"while the node is down": func(s *oneNode, _ *Instance) { s.stop(); cancel(s); s.start() },
		"while the node runs":    func(s *oneNode, _ *Instance) { cancel(s) },
		"without its data file": func(s *oneNode, in *Instance) {
			s.stop()
			s.check(os.Remove(filepath.Join(in.dir, "disk-1.data")))
			cancel(s)
			s.start()
		},
		"by a change after the commit": func(s *oneNode, in *Instance) {
			_, err := s.m.Commit(s.Context(), "g", Choices{})
			s.check(err)
			_, err = s.m.Change(s.Context(), "g", timeline.PointSpec{Position: in.Point}, Choices{})
			s.check(err)
		},
		"by a change of the point": func(s *oneNode, _ *Instance) {
			_, err := s.m.Change(s.Context(), "g", timeline.PointSpec{}, Choices{})
			s.check(err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newOneNode(t)
			in, err := s.m.Failover(t.Context(), "g", timeline.PointSpec{}, Choices{})
			s.check(err)
			s.store(in, 0, 'a')
			s.m.idle(t.Context(), "g")
			s.cut.Store(true)
			in = s.restart()
			s.write(in, 1, 'b')
			end(s, in)
			s.until("the end of production", func() bool { _, err := os.Stat(in.dir); return err != nil })
			if kept, _ := filepath.Glob(filepath.Join(s.options.Dir, "g", "unstored-*")); len(kept) != 1 {
				t.Fatalf("kept folders: %v", kept)
			}
			s.stop()
			s.start()
			s.check(s.m.publishUnstored(t.Context()))
			u := s.m.Unstored()[0]
			if u.Writes != 1 || u.Bytes != overlayBlock {
				t.Errorf("got %+v, want one write of a block", u)
			}
			tail, err := s.m.UnstoredTail(u)
			s.check(err)
			branch, err := s.m.TestBranch(t.Context(), "g", tail, false)
			s.check(err)
			s.expect(branch, "ab.")

			s.check(s.m.DropUnstored(t.Context(), u))
			if _, err := os.Stat(u.Dir); err == nil || len(s.m.Unstored()) > 0 || len(s.options.Node.Catalog().Retention("g").Pins) != 1 {
				t.Error("its folder, its document or its pin is left")
			}
		})
	}
}

// After a cancel, the last write is either stored or kept, and never both.
func TestCancelLosesNoWrite(t *testing.T) {
	s := newOneNode(t)
	in, err := s.m.Failover(t.Context(), "g", timeline.PointSpec{}, Choices{})
	s.check(err)
	s.store(in, 0, 'a')
	s.write(in, 1, 'b')
	head := in.Head()
	_, err = s.m.Cancel(t.Context(), "g")
	s.check(err)
	stored, _ := s.options.Node.Catalog().Head("g", head.Epoch)
	if left, _ := filepath.Glob(filepath.Join(s.options.Dir, "g", "*")); (stored == head.LSN) != (len(left) == 0) {
		t.Errorf("stored up to %d of %s, and %v is left", stored, head, left)
	}
}

// If no write of production was stored, its journal lacks the record that the branch follows.
func TestUnstoredWritesNeedTheirOwnBase(t *testing.T) {
	s := newOneNode(t)
	s.cut.Store(true)
	in, err := s.m.Failover(t.Context(), "g", timeline.PointSpec{}, Choices{})
	s.check(err)
	s.write(in, 1, 'b')
	s.stop()
	_, err = s.options.Node.Propose(t.Context(), catalog.CancelFailover{Group: "g", NewEpoch: 3})
	s.check(err)
	s.start()
	s.until("the branch", func() bool { return len(s.m.Unstored()) > 0 })
	tail, err := s.m.UnstoredTail(s.m.Unstored()[0])
	s.check(err)

	other := tail
	other.Base.Sum++ // as if a restored site had another write at that position
	if _, err := s.m.TestBranch(t.Context(), "g", other, false); !errors.Is(err, redoubt.ErrNotFound) {
		t.Fatalf("opening the branch over another history: %v", err)
	}
	branch, err := s.m.TestBranch(t.Context(), "g", tail, false)
	s.check(err)
	s.expect(branch, ".b.")
}

func TestTestFailoverNeedsItsOwnBase(t *testing.T) {
	s := newOneNode(t)
	in, err := s.m.Test(t.Context(), "g", timeline.PointSpec{}, Choices{})
	s.check(err)
	s.stop()
	spec, err := readSpec(in.dir)
	s.check(err)
	spec.Base.Sum++ // as if a restored site had another write at that position
	s.check(writeSpec(in.dir, spec))
	s.start()
	s.until("the report", func() bool { return s.m.DamagedTests("g")[in.ID] != nil })
}
