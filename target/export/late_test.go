package export

import (
	"bytes"
	"errors"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target"
)

// deliverLate offers writes of epoch 1 from the LSN first on, each of which fills block LSN-2 with a letter.
func (s *oneNode) deliverLate(run ship.Run, first redoubt.LSN, letters string) (stored redoubt.LSN, err error) {
	s.Helper()
	a, err := s.m.keepLate(s.Context(), s.Context(), target.LateDelivery{Group: s.group(), Epoch: 1, Run: run, Start: 1})
	if err != nil {
		return 0, err
	}
	b := ship.NewBuilder("g", 1, ship.NewCompressor(ship.CodecS2))
	for i := range len(letters) {
		lsn, data := first+redoubt.LSN(i), bytes.Repeat([]byte{letters[i]}, overlayBlock)
		s.check(b.Add(&redoubt.Write{LSN: lsn, Time: int64(lsn), Disk: 1, Kind: redoubt.KindWrite,
			Extent: redoubt.Extent{Off: uint64(lsn-2) * overlayBlock, Len: overlayBlock}, Data: data, CRC: redoubt.Checksum(data)}))
	}
	d, err := b.Finish()
	s.check(err)
	done := make(chan error, 1)
	a.Stream.Append(d, func(_ redoubt.Position, err error) { done <- err })
	defer a.Stream.Close()
	return a.Stored, <-done
}

func TestLateWritesBecomeABranch(t *testing.T) {
	t.Parallel()
	s := newOneNode(t)
	production := s.failOver()
	_, err := s.deliverLate(2, 2, "ab")
	s.check(err)
	s.expect(production, "..")

	s.restart()
	if stored, err := s.deliverLate(3, 3, "bc"); stored != 3 || err != nil {
		t.Fatalf("after a restart, the node has the writes up to LSN %d: %v", stored, err)
	}
	for _, c := range []struct {
		run     ship.Run
		first   redoubt.LSN
		letters string
		want    error
	}{{2, 5, "x", redoubt.ErrState}, {4, 6, "x", redoubt.ErrGap}, {5, 4, "xy", ship.ErrDiverged}} {
		if _, err := s.deliverLate(c.run, c.first, c.letters); !errors.Is(err, c.want) {
			t.Errorf("run %d: got %v, want %v", c.run, err, c.want)
		}
		if _, err := s.deliverLate(c.run, c.first, c.letters); !errors.Is(err, redoubt.ErrFenced) {
			t.Errorf("run %d is not stranded: %v", c.run, err)
		}
	}

	all := s.m.Unstored()
	if len(all) != 1 || !all[0].Relayed() || all[0].Writes != 3 {
		t.Fatalf("got %+v, want one branch with three writes", all)
	}
	tail, err := s.m.UnstoredTail(all[0])
	s.check(err)
	branch, err := s.m.TestBranch(t.Context(), "g", tail, false)
	s.check(err)
	s.expect(branch, "abc.")

	// The rest of a branch that was removed stays on the relay.
	s.check(s.m.DropUnstored(t.Context(), all[0]))
	if _, err := s.deliverLate(6, 5, "d"); !errors.Is(err, redoubt.ErrGap) || len(s.m.Unstored()) > 0 {
		t.Errorf("after the branch was removed: %v, %v", err, s.m.Unstored())
	}
}
