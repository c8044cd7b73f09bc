package segment

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

var secondChunk = []redoubt.Extent{{Off: chunkSize, Len: chunkSize}}

func openOn(t *testing.T, fs vfs.FS, keys *testKeys) *Log {
	t.Helper()
	o := Options{FS: fs, FileSize: 1 << 20}
	if keys != nil {
		o.Keys = keys
	}
	l, err := Open(dir, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// storeOne stores a shard in a closed log, and returns where the middle of its second chunk is.
func storeOne(t *testing.T, fs vfs.FS, keys *testKeys, s *Shard) int64 {
	t.Helper()
	l := openOn(t, fs, keys)
	put(t, l, s)
	p, _, err := l.find(s.ID)
	if err = errors.Join(err, l.Close()); err != nil {
		t.Fatal(err)
	}
	return p.off + int64(p.headerLen+p.headLen) + chunkSize*3/2
}

func overwrite(t *testing.T, fs vfs.FS, at int64) {
	t.Helper()
	f, err := fs.OpenFile(logFiles.Name(dir, 1), os.O_RDWR, 0)
	if err == nil {
		_, err = f.WriteAt([]byte("garbage"), at)
		err = errors.Join(err, f.Sync(), f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// needGaps checks that the log has all of a shard but the gaps, and does not count it as intact.
func needGaps(t *testing.T, l *Log, s *Shard, want []redoubt.Extent) {
	t.Helper()
	content := bytes.Clone(s.Data)
	for _, gap := range want {
		clear(content[gap.Off:gap.End()])
		if _, err := l.ReadRange(s.ID, uint32(gap.Off), 1); !IsDamage(err) {
			t.Errorf("reading a gap returns %v", err)
		}
	}
	data, gaps, err := l.Salvage(s.ID, 0, uint32(len(s.Data)))
	if err != nil || !slices.Equal(gaps, want) || !bytes.Equal(data, content) {
		t.Fatalf("the gaps are %v, want %v; the rest is right: %v; error: %v", gaps, want, bytes.Equal(data, content), err)
	}
	if intact, err := l.Intact(s.ID); intact || err != nil {
		t.Errorf("Intact returns %v, %v", intact, err)
	}
}

// The good chunks survive when their file is rewritten, and the copy is not taken for a torn write.
func TestDamagedRecordIsCopiedWithItsGaps(t *testing.T) {
	for _, before := range []*testKeys{nil, newTestKeys(1)} {
		fs, s, later := newFS(t), markedShard(0, 5*chunkSize+10), markedShard(1, 100)
		overwrite(t, fs, storeOne(t, fs, before, s))
		l := openOn(t, fs, before)
		if err := errors.Join(l.moveOut(t.Context(), 1, func(int64) {}), l.removeFile(1)); err != nil {
			t.Fatal(err)
		}
		needGaps(t, l, s, secondChunk)
		l = openOn(t, fs.Crash(seeded.Rand(t)), before)
		needGaps(t, l, s, secondChunk)
		put(t, l, later)
		put(t, l, s)
		checkReadable(t, l, s, later)
		if l.IsDamaged(s.ID) {
			t.Error("the replacement counts as damaged")
		}
	}
}

func TestDamagedRecordStaysIfItCannotBeReplaced(t *testing.T) {
	fs, s := newFS(t), markedShard(0, 5*chunkSize)
	overwrite(t, fs, storeOne(t, fs, nil, s))
	l := openOn(t, fs, nil)
	l.MarkDamaged(s.ID)
	l.fail(errors.New("the disk accepts no more writes"))
	if err := l.Put(t.Context(), s); err == nil {
		t.Fatal("the shard was stored")
	}
	needGaps(t, l, s, secondChunk)
}

func TestUnreadablePageCostsOnlyItsChunks(t *testing.T) {
	fs, s := newFS(t), markedShard(0, 9*chunkSize)
	at := storeOne(t, fs, nil, s)
	data, gaps, err := openOn(t, badDisk{fs, at}, nil).Salvage(s.ID, 0, s.Size)
	want := []redoubt.Extent{{Len: 2 * chunkSize}} // A page lies across two chunks.
	if err != nil || !slices.Equal(gaps, want) || !bytes.Equal(data[2*chunkSize:], s.Data[2*chunkSize:]) {
		t.Errorf("the gaps are %v, want %v and the rest intact: %v", gaps, want, err)
	}
}

// An error that passes must not leave a gap, but a bad sector must not be read all the time either.
func TestGapsAreSearchedAgainLessAndLessOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, s := newFS(t), markedShard(0, 5*chunkSize)
		at := storeOne(t, fs, nil, s)
		f, err := fs.OpenFile(logFiles.Name(dir, 1), os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		good := make([]byte, 16)
		if _, err := f.ReadAt(good, at); err != nil {
			t.Fatal(err)
		}
		overwrite(t, fs, at)
		l := openOn(t, fs, nil)
		l.MarkDamaged(s.ID)
		after := func(wait time.Duration, want []redoubt.Extent) {
			t.Helper()
			time.Sleep(wait)
			if gaps, err := l.Gaps(s.ID); err != nil || !slices.Equal(gaps, want) {
				t.Errorf("the gaps are %v, want %v: %v", gaps, want, err)
			}
		}
		after(time.Minute, secondChunk)
		if _, err := f.WriteAt(good, at); err != nil {
			t.Fatal(err)
		}
		after(time.Minute/2, secondChunk)
		after(time.Minute, nil)
	})
}

// One bad sector can destroy the headers of a file and of its first record.
func TestRecordWithoutChecksumsDoesNotStopKeyRotation(t *testing.T) {
	fs, keys, s := newFS(t), newTestKeys(1), markedShard(0, 5*chunkSize)
	storeOne(t, fs, keys, s)
	overwrite(t, fs, 16)
	overwrite(t, fs, sector+16)
	l := openOn(t, fs, keys)
	if err := errors.Join(l.moveOut(t.Context(), 1, func(int64) {}), l.removeFile(1)); err != nil {
		t.Fatal(err)
	}
	needGaps(t, l, s, []redoubt.Extent{{Len: 5 * chunkSize}})
}

// Without a footer, damage can cost whole records, but only those that it hits and the last one.
func TestDamageInAnUnsealedFileStaysLocal(t *testing.T) {
	fs := newFS(t)
	l, all := openOn(t, fs, nil), []*Shard{markedShard(0, chunkSize), markedShard(1, chunkSize), markedShard(2, chunkSize), markedShard(3, chunkSize)}
	var places []place
	for _, s := range all {
		put(t, l, s)
		p, _, _ := l.find(s.ID)
		places = append(places, p)
	}
	crashed := fs.Crash(seeded.Rand(t))
	overwrite(t, crashed, places[1].off+16)
	overwrite(t, crashed, places[3].off+chunkSize)
	l = openOn(t, crashed, nil)
	checkReadable(t, l, all[0], all[2])
	if found := l.Damaged(); len(found) != 1 || found[0].Off != places[1].off {
		t.Errorf("the damage %v is reported, want the second record", found)
	}
	for _, s := range []*Shard{all[1], all[3]} { // Repair reports what is missing.
		if has, err := l.Has(s.ID); has || err != nil {
			t.Errorf("Has(%s) returns %v, %v", s.ID, has, err)
		}
	}
}
