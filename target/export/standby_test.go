package export

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/journal"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target/peers"
)

// letterBatch encodes one record for each letter, from an LSN on. "A" fills block 0, "B" block 1, and "." changes nothing.
func letterBatch(t testing.TB, first redoubt.LSN, letters string) []byte {
	b := ship.NewBuilder("g", 1, ship.NewCompressor(ship.CodecNone))
	var err error
	for i, letter := range []byte(letters) {
		if err = errors.Join(err, b.Advance(first+redoubt.LSN(i), 1)); letter != '.' {
			data := bytes.Repeat([]byte{letter}, overlayBlock)
			err = errors.Join(err, b.Put(redoubt.KindWrite, 1, redoubt.Extent{Off: uint64(letter-'A') * overlayBlock, Len: overlayBlock}, data, redoubt.Checksum(data)))
		}
	}
	d, unfinished := b.Finish()
	if err = errors.Join(err, unfinished); err != nil {
		t.Fatal(err)
	}
	return d.Encoded()
}

func (s *oneNode) askStandby(r standbyRequest, batch []byte, want error) {
	s.Helper()
	r.Group, r.Epoch, r.Log = "g", 1, "log"
	if _, err := s.m.answer(s.Context(), append(peers.Encode(r), batch...)); !errors.Is(err, want) {
		s.Fatalf("%+v: got %v, want %v", r, err, want)
	}
}

func (s *oneNode) expectLog(after redoubt.LSN, want string) {
	s.Helper()
	var got []byte
	_, err := s.m.readLog("log", after, func(w *redoubt.Write) error { got = append(got, w.Data[0]); return nil })
	if string(got) != want || err != nil {
		s.Fatalf("after LSN %d the log has %q (%v), want %q", after, got, err, want)
	}
}

func TestStandbyLogHasWhatTheHistoryLacks(t *testing.T) {
	s := newOneNode(t)
	s.askStandby(standbyRequest{Stored: 1}, nil, redoubt.ErrNotFound)
	s.askStandby(standbyRequest{Stored: 1, Create: true}, letterBatch(t, 2, "A.B"), nil)
	s.askStandby(standbyRequest{Stored: 1}, letterBatch(t, 4, "BC"), nil) // The first answer was lost.
	s.askStandby(standbyRequest{Stored: 1}, letterBatch(t, 7, "X"), redoubt.ErrGap)
	s.askStandby(standbyRequest{Stored: 1, Head: 6}, nil, errDamaged)
	s.stop()
	plaintext := false
	s.check(filepath.WalkDir(filepath.Join(s.options.Dir, "../standby"), func(path string, _ fs.DirEntry, err error) error {
		b, _ := os.ReadFile(path) // fails for directories
		plaintext = plaintext || bytes.Contains(b, bytes.Repeat([]byte("B"), 64))
		return err
	}))
	if plaintext == encrypted(t) {
		t.Errorf("the log's files have the plaintext: %v", plaintext)
	}
	s.start()
	s.expectLog(1, "ABC")
	s.expectLog(4, "C")
	for _, stored := range []redoubt.LSN{10, 100_000} {
		s.askStandby(standbyRequest{Stored: stored}, letterBatch(t, stored+1, "DE"), nil)
		s.expectLog(stored, "DE")
	}
}

func TestStandbyFencesAndReplays(t *testing.T) {
	s := newOneNode(t)
	s.askStandby(standbyRequest{Stored: 1, Create: true}, letterBatch(t, 2, "A.C"), nil)
	in := s.failOver()
	s.askStandby(standbyRequest{Stored: 1}, letterBatch(t, 5, "B"), redoubt.ErrFenced)
	interrupted, cancel := context.WithCancel(t.Context())
	cancel()
	_, _ = s.m.replay(interrupted, "log", in)
	recovered, err := s.m.replay(t.Context(), "log", in)
	s.check(err)
	s.expect(in, "A.C")
	if recovered != 4 || in.Head().LSN != 3 {
		t.Errorf("recovered up to LSN %d as records up to %s, want 4 and two records", recovered, in.Head())
	}
}

func TestRebootStartsAGeneration(t *testing.T) {
	s := newOneNode(t)
	first := s.failOver().ClientGeneration() // Like an older version, this records no boot.
	s.options.Boot = "first"
	for range 2 {
		if got := s.restart().ClientGeneration(); got != first {
			t.Fatalf("a restart of the daemon changed the generation from %s to %s", first, got)
		}
	}
	s.options.Boot = "second"
	if second, again := s.restart().ClientGeneration(), s.restart().ClientGeneration(); second == first || again != second {
		t.Fatalf("generation %s became %s after a reboot, and %s after a restart", first, second, again)
	}
}

func FuzzStandbyBatch(f *testing.F) {
	f.Add(letterBatch(f, 2, "A.B"), uint64(1))
	f.Add(letterBatch(f, 1<<63, "A"), uint64(1<<63))
	f.Fuzz(func(t *testing.T, batch []byte, stored uint64) {
		j, err := journal.Open(t.TempDir(), journal.Options{Create: true, MaxBytes: 2 << 20, Start: redoubt.Position{Epoch: 1, LSN: 1}})
		if err != nil {
			t.Fatal(err)
		}
		defer j.Close()
		if err := appendBatch(j, batch, redoubt.LSN(stored)); err == nil && j.Tail()-1 > max(1, redoubt.LSN(stored)) {
			t.Fatalf("the log begins at %d, but only %d is stored", j.Tail(), stored)
		}
	})
}

func TestRestartClearsTheRecordOfAnOrderlyStop(t *testing.T) {
	s := newOneNode(t)
	s.check(s.m.amendServing(t.Context(), "g", s.failOver().Epoch, func(s *Serving) { s.Stopped = true }))
	s.restart()
	if ServingOf(s.options.Node.Catalog(), s.group()).Stopped {
		t.Error("a takeover would let the clients continue without their unflushed writes")
	}
}
