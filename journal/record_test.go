package journal

import (
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// trimmedWorld returns a journal whose first segment is trimmed. The clock is set back just
// before the first record that stays, if setBack says so.
func trimmedWorld(t *testing.T, setBack bool) *world {
	w := newWorld(t, 1, vfs.NewMem())
	clock := time.Unix(1_700_000_000, 0)
	w.o.Now = func() time.Time { return clock }
	w.mustOpen()
	t.Cleanup(func() { _ = w.j.Close() })
	data := make([]byte, redoubt.MaxWriteData) // three records fill a segment
	for i := range 4 {
		if clock = clock.Add(time.Second); setBack && i == 3 {
			clock = clock.Add(-time.Hour)
		}
		data[0] = byte(i)
		ws := []redoubt.Write{{Disk: 1, Kind: redoubt.KindWrite, Extent: redoubt.Extent{Off: 512, Len: uint64(len(data))}, Data: data, CRC: redoubt.Checksum(data)}}
		if err := w.j.Append(ws); err != nil {
			t.Fatal(err)
		}
		w.keep(ws)
	}
	if err := w.j.SetApplied(4); err != nil {
		t.Fatal(err)
	}
	for limit := time.Now().Add(time.Minute); w.j.Tail() != 4; time.Sleep(time.Millisecond) {
		if time.Now().After(limit) {
			t.Fatalf("the journal begins at %d", w.j.Tail())
		}
	}
	if err := w.j.Close(); err != nil {
		t.Fatal(err)
	}
	w.mustOpen()
	return w
}

func TestRecordKnowsTheLastTrimmedOne(t *testing.T) {
	w := trimmedWorld(t, false)
	for lsn := range redoubt.LSN(6) {
		got, ok := w.j.Record(lsn)
		if want := w.want[lsn]; ok != (lsn == 3 || lsn == 4) || ok && (got.Time != want[0].Time || got.CRC != want[0].CRC || got.Extent != want[0].Extent) {
			t.Errorf("LSN %d: %+v, %v", lsn, got, ok)
		}
	}
	if w.j.ClockWasSetBack() {
		t.Error("the clock seems to have been set back")
	}
	if err := w.j.Reset(redoubt.Position{Epoch: 2, LSN: 3}); err != nil {
		t.Fatal(err)
	}
	if got, ok := w.j.Record(3); ok {
		t.Errorf("after a reset: %+v", got)
	}
}

func TestSetbackAfterTheLastTrimmedRecordIsRemembered(t *testing.T) {
	if !trimmedWorld(t, true).j.ClockWasSetBack() {
		t.Error("it is forgotten at a restart")
	}
}
