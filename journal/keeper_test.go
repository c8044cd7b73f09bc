package journal

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// A trim may have to enlarge the metadata files. Nothing tells the journal when a full file system
// has space again, and a writer may be waiting for the segment.
func TestTrimIsRetriedAfterAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := vfs.NewMem()
		j, err := Open("j", Options{FS: mem, SegmentSize: MinSegmentSize, Create: true})
		noError(t, err)
		defer func() { noError(t, j.Close()) }()
		data := make([]byte, 256<<10)
		for range 5 {
			noError(t, j.Append([]redoubt.Write{{Disk: 1, Kind: redoubt.KindWrite, Extent: redoubt.Extent{Len: uint64(len(data))}, Data: data, CRC: redoubt.Checksum(data)}}))
		}
		noError(t, j.Sync(t.Context(), 5))
		synctest.Wait()
		noError(t, j.PutState("padding", []byte{}))
		b, err := j.facts.encode()
		noError(t, err)
		noError(t, j.PutState("padding", make([]byte, (factsGrain-len(b)-8)/4*3))) // stored in base64

		mem.Limit(mem.Used())
		noError(t, j.SetApplied(5))
		time.Sleep(time.Minute)
		if tail := j.Tail(); tail != 1 {
			t.Fatalf("the journal was trimmed to LSN %d although the disk is full", tail)
		}
		mem.Limit(2 * mem.Used())
		time.Sleep(2 * checkpointEvery)
		if j.Tail() == 1 {
			t.Fatal("the journal was not trimmed when the disk had space again")
		}
	})
}

// With Shrink, the files of a higher limit are deleted once they are unused, and the rest still opens.
func TestShrinkDeletesSurplusFiles(t *testing.T) {
	w := newWorld(t, 1, vfs.NewMem())
	w.o.Shrink = true
	w.mustOpen()
	for w.j.Stats().Segments < 8 {
		if err := w.append(8, 64<<10); err != nil {
			t.Fatal(err)
		}
	}
	w.j.SetMaxBytes(3 * MinSegmentSize)
	head := w.j.Head().LSN
	if err := errors.Join(w.j.Sync(t.Context(), head), w.j.SetApplied(head)); err != nil {
		t.Fatal(err)
	}
	for end := time.Now().Add(time.Minute); w.j.Stats().Files > 3; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("%d files remain", w.j.Stats().Files)
		}
	}
	if err := errors.Join(w.append(8, 64<<10), w.j.Close()); err != nil {
		t.Fatal(err)
	}
	w.low = head + 1
	w.mustOpen()
	defer w.j.Close()
	w.verify(w.last)
	if files := w.j.Stats().Files; files > 3 {
		t.Errorf("%d files after reopening", files)
	}
}
