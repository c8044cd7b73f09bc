package export

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/target/peers"
	"github.com/redoubt-dr/redoubt/target/view"
	"github.com/redoubt-dr/redoubt/timeline"
)

// continueAt replaces production with one that begins at a point.
func (s *oneNode) continueAt(point redoubt.Position) *Instance {
	s.Helper()
	in, err := s.m.Change(s.Context(), "g", timeline.PointSpec{Position: point}, Choices{AllowUnreadable: true})
	s.check(err)
	return in
}

// distrustProduction makes the files of production count as possibly damaged.
func (s *oneNode) distrustProduction() {
	s.Helper()
	p, err := s.m.production("g")
	s.check(err)
	p.suspect.Store(true)
}

func gone(dir string) bool {
	_, err := os.Stat(dir)
	return os.IsNotExist(err)
}

func TestKeptCopyHealsTheHistory(t *testing.T) {
	s := newOneNode(t)
	old := s.failOver()
	s.store(old, 0, 'a')
	want := s.storeRotten(old, 8*overlayBlock)
	s.store(old, 1, 'b')
	in := s.continueAt(old.Head())
	got := make([]byte, overlayBlock)
	if err := in.ReadDisk(1, got, 8*overlayBlock); err != nil || !bytes.Equal(got, want) {
		t.Fatalf("production has other data, or %v", err)
	}

	s.until("the deletion", func() bool { return gone(old.dir) })
	test, err := s.m.Test(t.Context(), "g", timeline.PointSpec{}, Choices{})
	s.check(err)
	if err := test.ReadDisk(1, got, 8*overlayBlock); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the newest point has other data, or %v", err)
	}
}

func TestSuspectCopyStaysButIsNotRead(t *testing.T) {
	s := newOneNode(t)
	old := s.failOver()
	s.store(old, 0, 'a')
	data := s.storeRotten(old, 8*overlayBlock)
	s.store(old, 1, 'b')
	s.distrustProduction()
	s.until("the record for a crash", func() bool { spec, _ := readSpec(old.dir); return spec.Suspect })
	if _, err := s.m.answerKept(t.Context(), peers.Encode(keptRequest{Group: "g"})); err == nil {
		t.Error("a move would rely on the suspect copy")
	}
	s.continueAt(old.Head())
	in := s.restart()
	obstacle := func() string { return ServingOf(s.options.Node.Catalog(), s.group()).CannotHeal }
	s.until("the obstacle", func() bool { return strings.Contains(obstacle(), "no copy of 4096 bytes") })
	if gone(overlayPath(old.dir, 1) + ".data") {
		t.Fatal("the only copy is gone")
	}
	p, err := s.m.production("g")
	s.check(err)
	if err := p.checkReadable(t.Context(), s.group(), false); !errors.Is(err, ErrUnreadable) {
		t.Errorf("the check of the disks returned %v", err)
	}
	v, _ := in.disks.Volume("d")
	s.check(v.Write(data, 8*overlayBlock, true))
	s.check(in.disks.Drain(t.Context()))
	s.check(p.checkReadable(t.Context(), s.group(), false)) // Production no longer needs the damaged segment.
	s.until("the deletion", func() bool { return gone(old.dir) })
	s.until("the end of the obstacle", func() bool { return obstacle() == "" })
}

func TestKeptCopySuppliesOnlyCurrentData(t *testing.T) {
	s := newOneNode(t)
	first := s.failOver()
	s.store(first, 0, 'a') // The copy will lack this block,
	s.store(first, 1, 'b') // and have this one as a hydrated block.
	old := s.continueAt(s.group().Committed)
	for block := range uint64(4) {
		s.store(old, 2+block, 'c')
	}
	old = s.restart() // The journal now knows that they are applied.
	o := old.overlays[0]
	s.check(o.openCopy(true))
	s.check(o.adopt(bytes.Repeat([]byte{'b'}, overlayBlock), overlayBlock, o.version.Load()))
	s.check(o.syncCopy(0))
	rolledBack := filepath.Join(t.TempDir(), old.ID) // It will have this journal, and later disk files.
	s.check(os.CopyFS(journalPath(rolledBack), os.DirFS(journalPath(old.dir))))

	// The folder is copied as a crash would leave it, with two writes that are only in the journal.
	o.writing.Lock()
	s.store(old, 3, 'd')
	point := old.Head()
	s.store(old, 4, 'e') // The next epoch will not have this write.
	dir := filepath.Join(t.TempDir(), "unstored-"+old.Epoch.String()+"-abcdefgh")
	err := os.CopyFS(dir, os.DirFS(old.dir))
	o.writing.Unlock()
	s.check(err)
	s.check(os.RemoveAll(journalIndexPath(dir)))
	s.stop()
	drained := filepath.Join(t.TempDir(), old.ID)
	s.check(os.CopyFS(drained, os.DirFS(old.dir)))
	files, err := filepath.Glob(overlayPath(old.dir, 1) + ".*")
	s.check(err)
	for _, f := range files {
		content, err := os.ReadFile(f)
		s.check(errors.Join(err, os.WriteFile(filepath.Join(rolledBack, filepath.Base(f)), content, 0o600)))
	}
	s.start()
	s.until("production", func() bool { _, ok := s.m.Production("g"); return ok })

	in := s.continueAt(point)
	s.store(in, 5, 'f')
	s.until("the deletion", func() bool { return gone(old.dir) && gone(first.dir) })
	v, err := s.options.Store.View(t.Context(), "g", in.Head())
	s.check(err)
	defer v.Close()
	expect := func(want string) { // "?" stands for a block that no copy supplies.
		t.Helper()
		p := make([]byte, len(want)*overlayBlock)
		got := keptBase{diskOf(v, 1), s.m.keptCopies, &in.Spec}.fetch(t.Context(), p, 0)
		for _, e := range got.rest {
			copy(p[e.Off:], bytes.Repeat([]byte{'?'}, int(e.Len)))
		}
		for i, letter := range []byte(strings.ReplaceAll(want, ".", "\x00")) {
			if !bytes.Equal(blockOf(p, i), bytes.Repeat([]byte{letter}, overlayBlock)) {
				t.Errorf("block %d begins with %q, want %q", i, blockOf(p, i)[0], letter)
			}
		}
	}
	s.m.keptCopies.offer(rolledBack, old.Spec)
	expect("??????.")
	s.m.keptCopies.offer(dir, old.Spec)
	expect("?bc???.")
	s.m.keptCopies.offer(drained, old.Spec)
	expect("?bcd??.")
}

func TestWhenACopyIsNeeded(t *testing.T) {
	s := newOneNode(t)
	var free atomic.Uint64
	free.Store(1 << 40)
	s.stop()
	s.options.space = func(string) (uint64, uint64, error) { return free.Load(), 1 << 40, nil }
	s.start()
	old := s.failOver()
	s.store(old, 0, 'a')
	in := s.continueAt(old.Head())
	expect := func(when string, spec Spec, want copyNeed) {
		t.Helper()
		if _, got := s.m.need(&spec); got != want {
			t.Errorf("%s: need %d, want %d", when, got, want)
		}
	}
	expect("after an operator's choice of a point", old.Spec, neededUntilRead) // One node has no spare shards.
	s.until("the deletion", func() bool { return gone(old.dir) })
	s.check(s.m.amendServing(t.Context(), "g", in.Epoch, func(s *Serving) { s.First = old.Epoch }))
	expect("after a move", old.Spec, neededByNewNode)
	branch := filepath.Join(filepath.Dir(old.dir), "epoch-1")
	s.check(errors.Join(os.Mkdir(branch, 0o700), writeSpec(branch, old.Spec)))
	block := redoubt.Extent{Len: overlayBlock}
	request := peers.Encode(keptRequest{Group: "g", UUID: in.UUID, Epoch: in.Epoch, Point: in.Point, Disk: 1, Span: block, Ranges: []view.DatedExtent{{Extent: block}}})
	if _, err := s.m.answerKept(t.Context(), request); !errors.Is(err, redoubt.ErrUnavailable) {
		t.Errorf("a request before the folder is offered: %v", err)
	}
	s.m.keptCopies.offer(branch, old.Spec)
	_, err := s.m.answerKept(t.Context(), request)
	s.check(err)
	if err := s.m.DropUnstored(t.Context(), &Unstored{Group: "g", ID: filepath.Base(branch)}); !errors.Is(err, redoubt.ErrState) || gone(branch) {
		t.Errorf("removing a branch that is the only second copy: %v", err)
	}
	expect("for a group that is forgotten", Spec{Group: "g", UUID: "forgotten", Epoch: old.Epoch}, notNeeded)
	free.Store(1 << 40 / reservePart)
	expect("on a tight node", old.Spec, neededUntilRead)
	s.check(s.m.amendServing(t.Context(), "g", in.Epoch, func(s *Serving) { s.Local = true }))
	expect("when the new node has everything", old.Spec, notNeeded)
}

func TestLostDataWaitsForTheFormerNode(t *testing.T) {
	lost := &redoubt.UnreadableError{Lost: true, Err: redoubt.ErrCorrupt}
	for _, c := range []struct {
		got  keptResult
		wait bool
	}{
		{keptResult{restIsOld: true, silent: []redoubt.NodeID{"former"}}, true},
		{keptResult{restIsOld: true, silent: []redoubt.NodeID{"other"}}, false},
		{keptResult{silent: []redoubt.NodeID{"former"}}, false},
	} {
		if err := c.got.explain(lost, "former"); redoubt.IsUnreachable(err) != c.wait || redoubt.IsLost(err) == c.wait {
			t.Errorf("%+v: %v", c.got, err)
		}
	}
}

// A slow read fails after hydration has finished, and the former node has deleted its copy.
func TestReadOutlastsTheKeptCopy(t *testing.T) {
	r := newFullRig(t, 64<<10)
	r.o.setBase(&slowBase{r.base, func() { r.settle(); r.base.gone.Store(true) }})
	r.check(r.base.b)
}

// A request that passes the check names only bytes of its answer.
func FuzzKeptRequest(f *testing.F) {
	f.Add(peers.Encode(keptRequest{Span: redoubt.Extent{Off: 512, Len: 1024}, Ranges: []view.DatedExtent{{Extent: redoubt.Extent{Off: 1024, Len: 512}}}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		var r keptRequest
		if _, err := peers.Decode(b, &r); err == nil && r.valid() {
			for _, d := range r.Ranges {
				r.part(make([]byte, r.Span.Len), d.Extent)
			}
		}
	})
}
