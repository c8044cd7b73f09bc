package ship

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/journal"
)

// lookCounter counts how often a producer looks for records. It has none in memory.
type lookCounter struct{ looks int }

func (c *lookCounter) Recent([]redoubt.Write, redoubt.LSN, int) ([]redoubt.Write, func()) {
	c.looks++
	return nil, nil
}

// newProducer returns a producer that reads a new journal from its start.
func newProducer(t *testing.T, o SenderOptions) (*producer, *journal.Journal) {
	t.Helper()
	now := time.Unix(1_700_000_000, 0)
	o.Journal = clockedJournal(t, &now)
	cur, err := o.Journal.Cursor("site", 0)
	succeeds(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	p := &producer{x: &session{s: NewSender(o), cur: cur, ctx: ctx, points: true, hello: Hello{Group: "g1", Epoch: 1}}, next: 1}
	t.Cleanup(p.letGo)
	return p, o.Journal
}

// appendCompressible appends a write of 4 KiB that differs for each n.
func appendCompressible(t *testing.T, j *journal.Journal, n int) {
	data := bytes.Repeat([]byte{1, byte(n), byte(n >> 8), 0}, 1024)
	if err := j.Append([]redoubt.Write{{Disk: 1, Kind: redoubt.KindWrite, Extent: redoubt.Extent{Len: 4096}, Data: data, CRC: redoubt.Checksum(data)}}); err != nil {
		t.Error(err)
	}
}

func nextDeltaOf(t *testing.T, p *producer) *Delta {
	t.Helper()
	made, err := p.delta(0)
	succeeds(t, err)
	made.b.release()
	return made.delta
}

func TestSlowWriterRarelyWakesTheSender(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const writes = 500
		var recent lookCounter
		p, j := newProducer(t, SenderOptions{Recent: &recent})
		go func() {
			for i := range writes {
				appendCompressible(t, j, i)
				time.Sleep(time.Millisecond)
			}
		}()
		deltas := 0
		for ; p.next <= writes; deltas++ {
			nextDeltaOf(t, p)
		}
		time.Sleep(time.Millisecond) // until the writer has returned
		if deltas != 6 || recent.looks > writes/10 {
			t.Fatalf("half a second of writes took %d deltas and %d looks", deltas, recent.looks)
		}
	})
}

func TestBacklogFillsAnOverdueDelta(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const most = 256 << 10
		p, j := newProducer(t, SenderOptions{MaxDelta: most})
		for i := range 3 * most / 4096 {
			appendCompressible(t, j, i)
		}
		began := time.Now()
		if n := nextDeltaOf(t, p).RawLen(); n < rawMost*most*9/10 || time.Since(began) > 0 {
			t.Fatalf("the delta has %d raw bytes and waited for %s", n, time.Since(began))
		}
	})
}

func TestEndOfCopyIsSentAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, j := newProducer(t, SenderOptions{})
		succeeds(t, j.Append([]redoubt.Write{{Kind: redoubt.KindBaseline}}))
		began := time.Now()
		p.last = began
		if d := nextDeltaOf(t, p); d.Baseline == 0 || time.Since(began) > 0 {
			t.Fatalf("the delta has the baseline %d and waited for %s", d.Baseline, time.Since(began))
		}
	})
}
