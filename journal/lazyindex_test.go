package journal

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	badger "github.com/dgraph-io/badger/v4"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// checkpointAt describes a journal with one segment of n batches, of one record each.
func checkpointAt(n int) *checkpoint {
	l := redoubt.LSN(n)
	return &checkpoint{ID: "a", Watermark: l, Applied: l - 1, Cursors: map[uint64]redoubt.LSN{1: l - 2}, Segments: map[uint64]segmentInfo{1: {End: int64(n), Batches: n}}}
}

func TestBadgerIsOpenOnlyWhileTheJournalIsBusy(t *testing.T) {
	dir := t.TempDir()
	reopen := func() (index, *checkpoint) {
		x, err := openLazyIndex(dir, slog.New(slog.DiscardHandler))
		noError(t, err)
		c, err := x.load()
		noError(t, err)
		if x.busy() {
			t.Fatal("Badger stays open after loading")
		}
		return x, c
	}
	x, _ := reopen()
	save := func(batches int, wantOpen bool) {
		t.Helper()
		noError(t, x.save(checkpointAt(batches)))
		if x.busy() != wantOpen {
			t.Fatalf("after %d batches Badger is open: %t, want %t", batches, x.busy(), wantOpen)
		}
	}
	save(indexAfter-1, false)
	if _, c := reopen(); c == nil || c.Watermark != indexAfter-1 {
		t.Fatalf("without Badger the checkpoint is %+v", c)
	}
	save(indexAfter, true)
	for i := 1; i <= closeAfter; i++ {
		save(indexAfter+i, i < closeAfter)
	}

	want := checkpointAt(indexAfter + closeAfter)
	want.Segments = checkpointAt(indexAfter).Segments
	x, got := reopen()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("loaded %+v, want %+v", got, want)
	}
	save(2*indexAfter-1, false)
	save(2*indexAfter, true)
	noError(t, x.close())

	noError(t, os.WriteFile(filepath.Join(dir, progressFile), []byte("a damaged file"), 0o600))
	if _, got := reopen(); !reflect.DeepEqual(got, checkpointAt(2*indexAfter)) {
		t.Fatalf("with a damaged file: loaded %+v", got)
	}
}

func TestNewestCheckpoint(t *testing.T) {
	reset, other := checkpointAt(5), checkpointAt(7)
	reset.Resets, other.ID = 1, "b"
	for _, c := range []struct {
		name            string
		table, progress *checkpoint
		want            redoubt.LSN
	}{
		{"the file is older", checkpointAt(20), checkpointAt(10), 20},
		{"the file is from before a reset", reset, checkpointAt(10), 5},
		{"Badger is from before a reset", checkpointAt(20), reset, 5},
		{"Badger is of another journal", checkpointAt(20), other, 7},
	} {
		if got := newest(c.table, c.progress); got.Watermark != c.want || got.Applied != c.want-1 || got.Cursors[1] != c.want-2 {
			t.Errorf("%s: got %+v, want watermark %d", c.name, got, c.want)
		}
	}
}

// Earlier versions had larger memtables, whose logs a crash leaves behind.
func TestIndexOpensWithALargeLog(t *testing.T) {
	old, crashed := t.TempDir(), t.TempDir()
	db, err := badger.Open(badger.DefaultOptions(old).WithLogger(nil).WithMemTableSize(8 << 20).WithValueThreshold(64 << 10).WithValueLogFileSize(1 << 20))
	noError(t, err)
	for i := range 64 {
		noError(t, db.Update(func(txn *badger.Txn) error { return txn.Set(fmt.Append(nil, i), make([]byte, 32<<10)) }))
	}
	noError(t, errors.Join(os.CopyFS(crashed, os.DirFS(old)), db.Close()))
	x, err := openBadger(crashed, slog.New(slog.DiscardHandler))
	noError(t, err)
	noError(t, x.close())
}

// countingIndex counts the checkpoints.
type countingIndex struct {
	memIndex
	saves atomic.Int64
}

func (x *countingIndex) save(c *checkpoint) error {
	x.saves.Add(1)
	return x.memIndex.save(c)
}

func TestCheckpointsFollowChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := &countingIndex{}
		j, err := Open("j", Options{FS: vfs.NewMem(), SegmentSize: MinSegmentSize, Create: true, index: func() (index, error) { return x, nil }})
		noError(t, err)
		defer func() { noError(t, j.Close()) }()
		cur, err := j.Cursor("reader", 0)
		noError(t, err)
		expect := func(watermark, applied, acked redoubt.LSN) {
			t.Helper()
			time.Sleep(checkpointEvery)
			synctest.Wait()
			if c, _ := x.load(); c.Watermark != watermark || c.Applied != applied || c.Cursors[1] != acked {
				t.Fatalf("the checkpoint is %+v, want watermark %d, applied %d and cursor %d", c, watermark, applied, acked)
			}
			before := x.saves.Load()
			time.Sleep(time.Minute)
			if n := x.saves.Load() - before; n > 0 {
				t.Fatalf("an idle journal made %d checkpoints", n)
			}
		}
		expect(0, 0, 0)
		noError(t, j.Append([]redoubt.Write{{Disk: 1, Kind: redoubt.KindTrim, Extent: redoubt.Extent{Len: 512}}}))
		time.Sleep(5 * checkpointEvery / 2) // a sync can come long after its append
		noError(t, j.Sync(t.Context(), 1))
		expect(1, 0, 0)
		noError(t, j.SetApplied(1))
		expect(1, 1, 0)
		noError(t, cur.Ack(1))
		expect(1, 1, 1)
	})
}

func FuzzProgress(f *testing.F) {
	b, err := frame(checkpointAt(10))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Add(b[:len(b)-1])
	f.Add(append(b, "the end of a longer one"...))
	f.Fuzz(func(t *testing.T, b []byte) {
		c := decodeProgress(b)
		if c == nil {
			return
		}
		again, err := frame(c)
		noError(t, err)
		if got := decodeProgress(append(again, b...)); !reflect.DeepEqual(got, c) {
			t.Errorf("decoded %+v, and after encoding it %+v", c, got)
		}
	})
}
