package simulator

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// The simulation itself is run by the tests of cmd/redoubt.

func TestEveryBrokenBuildApplies(t *testing.T) {
	for name := range breakages {
		if _, err := writeOverlay("../../..", name, t.TempDir()); err != nil {
			t.Error(err)
		}
	}
}

func TestCoverageNoticesNewCommandsAndCalls(t *testing.T) {
	known := len(CheckCoverage([]string{"reverse"}))
	if got := len(CheckCoverage([]string{"reverse", "failover sideways"})); got != known+1 {
		t.Errorf("a new command causes %d more problems, want 1", got-known)
	}
	if got := len(CheckCoverage(nil)); got != known+1 {
		t.Errorf("a call without its command causes %d more problems, want 1", got-known)
	}
}

func TestLoneOperatorKnowsEveryChangingCall(t *testing.T) {
	for _, problem := range checkLoneCalls() {
		t.Error(problem)
	}
	s := &site{rand: rand.New(rand.NewPCG(1, 0))}
	for method, request := range loneCalls {
		for range 20 {
			s.parseRequest(method, loneValue.ReplaceAllString(s.choose(request), "1")) // It panics if a field does not exist.
		}
	}
}

func TestShrinkKeepsOnlyTheStepsThatMatter(t *testing.T) {
	run := func(steps []string) (Outcome, error) {
		o := Outcome{Steps: steps}
		switch {
		case slices.Contains(steps, "b") && slices.Contains(steps, "f"):
			o.Kind = "lost write"
		case slices.Contains(steps, "c"):
			o.Kind = "another failure"
		}
		return o, nil
	}
	for _, workers := range []int{1, 3} {
		got := shrink(Outcome{Kind: "lost write", Steps: ParseSteps("a; b; c; d\n# comment\ne; f; g; last")}, workers, run)
		if want := []string{"b", "f", "last"}; !slices.Equal(got.Steps, want) {
			t.Errorf("%d workers: got %q, want %q", workers, got.Steps, want)
		}
	}
}

func TestModelKnowsTheContentOfAPosition(t *testing.T) {
	m := newModel()
	at := func(lsn uint64) *adminv1.Position { return &adminv1.Position{Epoch: 1, Lsn: lsn} }
	before := content{"data": disk{0: m.newStamp()}}
	m.served(sourceName, at(5), before)
	w := write{stamp: m.newStamp(), disk: "data"}
	m.wrote(m.current(sourceName), w, true)
	after := before.with("data", 0, blockSize, w.stamp)
	m.served(sourceName, at(7), after)
	for _, c := range []struct {
		lsn           uint64
		before, after bool
	}{{5, true, false}, {6, true, true}, {7, false, true}, {8, false, true}} {
		want := m.at(at(c.lsn))
		if b, a := before.matchesAny(want, m.doubt), after.matchesAny(want, m.doubt); b != c.before || a != c.after {
			t.Errorf("LSN %d: the content before the write is allowed: %v, after it: %v", c.lsn, b, a)
		}
	}
	m.tampered()
	if !before.matches(after, m.doubt) {
		t.Error("a write from before an image was changed is still demanded")
	}
	if before.matches(after.with("data", 0, blockSize, m.newStamp()), m.doubt) {
		t.Error("a write from after an image was changed is not demanded")
	}
}

func TestModelIsExactToTheSector(t *testing.T) {
	read := func(block []byte) content {
		c := content{"data": disk{}}
		c["data"].add(0, block)
		return c
	}
	m := newModel()
	m.served(sourceName, &adminv1.Position{Epoch: 1}, content{"data": disk{}})
	whole := write{stamp: m.newStamp(), disk: "data"}
	part := write{stamp: m.newStamp(), disk: "data", off: 3 * sectorSize, part: 2 * sectorSize}
	m.wrote(m.current(sourceName), whole, true)
	m.wrote(m.current(sourceName), part, true)
	if len(m.owed) != 2 {
		t.Errorf("the writes that must survive are %v, want both", m.owed)
	}
	block := whole.stamp.block()
	copy(block[part.off:], part.stamp.data(part.part))
	want := m.current(sourceName).now
	if got := read(block); !got.matchesAny(want, 0) || got.String() != "data{0:1,1,1,2,2,1,1,1}" {
		t.Errorf("read %v, want %v", got, want)
	}
	for off := 0; off < blockSize; off += sectorSize {
		cleared, flipped := slices.Clone(block), slices.Clone(block)
		clear(cleared[off:][:sectorSize])
		flipped[off+sectorSize-1] ^= 1
		if read(cleared).matchesAny(want, 0) || read(flipped).matchesAny(want, 0) {
			t.Errorf("a wrong sector at offset %d goes unnoticed", off)
		}
	}
}

func TestRestoreKeepsInodes(t *testing.T) {
	dir := t.TempDir()
	image, later := filepath.Join(dir, "image"), filepath.Join(dir, "later")
	must((&file{mode: 0o600, size: mib, data: map[int64][]byte{placeSize: stamp(1).block()}}).write(image))
	before, err := os.Stat(image)
	must(err)
	backup := readFolder(dir)
	must(writeAt(image, stamp(2).block(), 0))
	must(os.WriteFile(later, nil, 0o600))
	backup.restore(dir, "")
	after, err := os.Stat(image)
	must(err)
	if now := readFolder(dir); len(now) != 1 || !maps.EqualFunc(now["image"].data, backup["image"].data, bytes.Equal) || !os.SameFile(before, after) || after.Size() != mib {
		t.Errorf("the folder is not what it was: %v", listFolder(dir))
	}
}
