package export

import (
	"errors"
	"math/rand/v2"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/target/peers"
)

// standbyOn returns logs of their own on a file system. No background task uses them.
func (s *oneNode) standbyOn(fs vfs.FS) *standbyLogs {
	nd := &node{o: s.m.o, ctx: s.Context()}
	nd.o.Dir = s.options.Dir + "/other/exports"
	s.check(os.MkdirAll(nd.o.Dir, 0o700))
	sl := &standbyLogs{node: nd, fs: func(fileKey) vfs.FS { return fs }}
	s.check(vfs.MakeDir(fs, sl.logDir("log"), 16))
	s.Cleanup(func() { _ = sl.closeLogs() })
	return sl
}

func (s *oneNode) flushTo(sl *standbyLogs, first redoubt.LSN, letters string) error {
	r := standbyRequest{Group: "g", Epoch: 1, Log: "log", Stored: 1, Create: true}
	_, err := sl.answer(s.Context(), append(peers.Encode(r), letterBatch(s, first, letters)...))
	return err
}

func TestStandbyKeepsConfirmedWritesThroughAPowerCut(t *testing.T) {
	s := newOneNode(t)
	for seed := range uint64(5) {
		disk := vfs.NewMem()
		before := s.standbyOn(disk)
		s.check(s.flushTo(before, 2, "ABC"))
		disk = disk.Crash(rand.New(rand.NewPCG(seed, 0)))
		_ = before.closeLogs() // It has no disk any more.
		got, after := "", s.standbyOn(disk)
		_, err := after.readLog("log", 1, func(w *redoubt.Write) error { got += string(w.Data[:1]); return nil })
		if s.check(errors.Join(err, after.closeLogs())); got != "ABC" {
			t.Fatalf("after the power cut the log has %q, want ABC", got)
		}
	}
}

// interruptedFS calls a function once, before the next write of a batch.
type interruptedFS struct {
	vfs.FS
	before atomic.Pointer[func()]
}

type interruptedFile struct {
	vfs.File
	fs *interruptedFS
}

func (fs *interruptedFS) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	f, err := fs.FS.OpenFile(name, flag, perm)
	return interruptedFile{f, fs}, err
}

func (f interruptedFile) WritevAt(bufs [][]byte, off int64) (int, error) {
	if before := f.fs.before.Swap(nil); before != nil {
		(*before)()
	}
	return f.File.WritevAt(bufs, off)
}

func TestTakeoverFencesARequestInFlight(t *testing.T) {
	s, disk := newOneNode(t), &interruptedFS{FS: vfs.NewMem()}
	sl := s.standbyOn(disk)
	s.check(s.flushTo(sl, 2, "A"))
	disk.before.Store(new(func() { s.failOver() }))
	if err := s.flushTo(sl, 3, "B"); !errors.Is(err, redoubt.ErrFenced) {
		t.Fatalf("the epoch ended during the request, which returned %v", err)
	}
}

func TestLeaderlessStandbyGrantsNoLease(t *testing.T) {
	s := newOneNode(t)
	sl := s.standbyOn(vfs.NewMem())
	s.check(s.flushTo(sl, 2, "A"))
	sl.leaderless.Store(true)
	if err := s.flushTo(sl, 3, "B"); !errors.Is(err, redoubt.ErrState) {
		t.Fatalf("got %v, want a refusal", err)
	}
}

func TestTakeoverRefusesAnUnreadableLog(t *testing.T) {
	s := newOneNode(t)
	s.failOver()
	g := s.group()
	s.check(s.m.dropProduction("g")) // It would replace its standby.
	s.check(s.m.amendServing(t.Context(), "g", g.Epoch, func(s *Serving) { s.Standby, s.Log = "n1", "deleted" }))
	s.m.standbyLog("deleted").heard.Store(new(time.Time))
	err := s.m.takeOver(g, watched{Serving: Serving{Log: "deleted"}})
	if why := ServingOf(s.options.Node.Catalog(), g).TakeoverError; err == nil || why == "" || s.group().Epoch != g.Epoch {
		t.Fatalf("the takeover returned %v, recorded %q, and left epoch %d", err, why, s.group().Epoch)
	}
}

func TestStandbyLogKnowsWhatItOmits(t *testing.T) {
	s := newOneNode(t)
	expect := func(want redoubt.LSN) {
		t.Helper()
		s.stop()
		s.start()
		if got, err := s.m.checkLog("log"); got != want || err != nil {
			t.Fatalf("the log is complete after LSN %d (%v), want %d", got, err, want)
		}
	}
	s.askStandby(standbyRequest{Stored: 1, Create: true}, letterBatch(t, 2, "A.B"), nil)
	expect(1)
	s.askStandby(standbyRequest{Stored: 6}, letterBatch(t, 7, ".C"), nil)
	expect(6)
	s.askStandby(standbyRequest{Stored: 12, Flushed: 10}, nil, nil)
	expect(10)
}

func TestProductionDoesNotMoveInCircles(t *testing.T) {
	now := time.Now()
	s := Serving{Changes: []NodeChange{{At: now}, {At: now, Reason: "link"}, {At: now, Reason: "link"}}}
	if s.changedTooOften(now) {
		t.Error("an operator's move was counted")
	}
	if s.Changes[0].Reason = "link"; !s.changedTooOften(now) || s.changedTooOften(now.Add(automaticChangesTime)) {
		t.Error("three automatic moves must prevent a fourth, for a limited time")
	}
}
