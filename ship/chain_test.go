package ship

import (
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/journal"
)

// deposited returns the deltas that a run through a relay makes of the journal from start on.
func deposited(t *testing.T, j *journal.Journal, start redoubt.LSN) (out []*Delta) {
	t.Helper()
	cur, err := j.Cursor("site", 0)
	succeeds(t, err)
	s := NewSender(SenderOptions{Journal: j, SkipCopies: true, MaxDelta: 8 << 10, MaxDelay: time.Nanosecond})
	to := &depositor{way: &way{s: s, o: &WayOptions{Policy: func() WayPolicy { return WayPolicy{} }}}}
	p := &producer{x: &session{s: s, cur: cur, ctx: t.Context(), to: to, points: true, hello: Hello{Group: "g1", Epoch: 1}}, next: start}
	defer p.letGo()
	for p.next <= j.Head().LSN {
		made, err := p.delta(0)
		succeeds(t, err)
		d, err := ParseHead(made.delta.Encoded())
		succeeds(t, err)
		made.b.release()
		out = append(out, d)
	}
	return out
}

func clockedJournal(t *testing.T, now *time.Time) *journal.Journal {
	j, err := journal.Open(filepath.Join(t.TempDir(), "j"), journal.Options{FS: vfs.OS, Create: true, SegmentSize: 4 << 20, Start: redoubt.Position{Epoch: 1},
		Now: func() time.Time { *now = now.Add(time.Microsecond); return *now }})
	succeeds(t, err)
	t.Cleanup(func() { succeeds(t, j.Close()) })
	return j
}

// However a journal is cut into deltas, and whatever its clock does, it never contradicts itself.
func TestAHistoryDoesNotContradictItself(t *testing.T) {
	now, rng := time.Unix(1_700_000_000, 0), seed(t)
	j := clockedJournal(t, &now)
	var all []*Delta
	for _, step := range []time.Duration{0, time.Hour, -300 * time.Millisecond, -time.Hour, -1500 * time.Millisecond} {
		now = now.Add(step)
		fill(t, rng, j, 15, 8<<10)
		zeros := make([]byte, 4608)
		succeeds(t, j.Append([]redoubt.Write{{Disk: 1, Kind: redoubt.KindWrite, Extent: redoubt.Extent{Len: 4608}, Data: zeros, CRC: redoubt.Checksum(zeros)},
			{Disk: 1, Kind: redoubt.KindCopy, Extent: redoubt.Extent{Len: 4096}}, {Disk: 3, Kind: redoubt.KindLeave, Extent: redoubt.Extent{Off: diskSize}}}))
		// A receiver may have any of the earlier deltas, and get any of these.
		newer := deposited(t, j, 1+redoubt.LSN(rng.IntN(5)))
		all = append(all, newer...)
		for _, stored := range all {
			for lsn := stored.First; lsn <= stored.Last; lsn++ {
				last := stored.LastFingerprint(lsn)
				if own := JournalFingerprint(j, last.LSN); own.LSN != last.LSN || own.Contradicts(last) {
					t.Fatalf("the journal has %+v, a delta %+v", own, last)
				}
				for _, d := range newer {
					if d.Contradicts(last) {
						t.Fatalf("delta %d-%d contradicts %+v", d.First, d.Last, last)
					}
				}
			}
		}
	}
}

// Two copies of a host make the very same writes, at different times.
func TestDeltasOfAnotherHistoryAreRecognised(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)
	a, b := clockedJournal(t, &now), clockedJournal(t, &now)
	data := make([]byte, 4096)
	for i := range 12 {
		data[0] = byte(i + 1)
		for _, j := range []*journal.Journal{a, b} {
			succeeds(t, j.Append([]redoubt.Write{{Disk: 1, Kind: redoubt.KindWrite, Extent: redoubt.Extent{Len: 4096}, Data: data, CRC: redoubt.Checksum(data)}}))
		}
	}
	for _, d := range deposited(t, b, 2) {
		for lsn := d.First - 1; lsn <= d.Last; lsn++ {
			if !d.Contradicts(JournalFingerprint(a, lsn)) {
				t.Errorf("delta %d-%d continues LSN %d of another history", d.First, d.Last, lsn)
			}
		}
	}
}

func TestSenderChecksTheReceiversLastRecord(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)
	j := clockedJournal(t, &now)
	fill(t, seed(t), j, 10, 4096)
	own := JournalFingerprint(j, 7)
	other := Fingerprint{LSN: 7, Time: own.Time + 1, Sum: own.Sum}
	succeeds(t, j.Sync(t.Context(), 10))
	reset := clockedJournal(t, &now)
	succeeds(t, reset.Reset(redoubt.Position{Epoch: 1, LSN: 10}))
	for _, c := range []struct {
		name         string
		j            *journal.Journal
		known        redoubt.LSN // from an earlier Welcome
		committed    redoubt.LSN
		last         Fingerprint
		disputed     bool
		wantDiffered redoubt.LSN
	}{
		{name: "the same record", j: j, committed: 7, last: own},
		{name: "an older receiver", j: j, committed: 7},
		{name: "another record", j: j, committed: 8, last: other, wantDiffered: 7},
		{name: "more records", j: j, committed: 12, wantDiffered: 11},
		{name: "an older receiver after a difference", j: j, known: 7, committed: 7, wantDiffered: 7},
		{name: "a receiver that was restored to before the difference", j: j, known: 7, committed: 5},
		{name: "a record that the journal has forgotten", j: reset, committed: 7, last: other},
		{name: "and a delivery has contradicted it", j: reset, committed: 7, last: other, disputed: true, wantDiffered: 7},
		{name: "the journal knows better than a relay", j: j, committed: 7, last: own, disputed: true},
	} {
		s := NewSender(SenderOptions{Journal: c.j})
		s.differsAt = c.known
		err := s.checkHistory(t.Context(), &Hello{Epoch: 1}, &Welcome{Accepted: true, Epoch: 1, Committed: redoubt.Position{Epoch: 1, LSN: c.committed}, Last: c.last, Disputed: c.disputed})
		if s.differsAt != c.wantDiffered || errors.Is(err, ErrDiverged) != (c.wantDiffered != 0) {
			t.Errorf("%s: differs at %d, want %d: %v", c.name, s.differsAt, c.wantDiffered, err)
		}
	}
}

// A restored host can use the LSN of a record that resized or added a disk for a write.
func TestChangeOfDisksContradictsAWrite(t *testing.T) {
	write := fingerprintOf(&redoubt.Write{LSN: 4, Disk: 1, Kind: redoubt.KindWrite, Extent: redoubt.Extent{Len: 512}, CRC: 1})
	for _, kind := range []redoubt.Kind{redoubt.KindResize, redoubt.KindJoin} {
		d := Delta{Entries: []Entry{{LSN: 4, Disk: 1, Kind: kind, Extent: redoubt.Extent{Off: 1 << 20}}}}
		if !d.LastFingerprint(4).Contradicts(write) {
			t.Errorf("a %s record is taken for the write", kind)
		}
	}
}
