package export

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"
)

// readAndReuse reads n bytes at off, and then reuses the buffer, as the NBD server does.
func (r *rig) readAndReuse(off, n uint64) {
	r.t.Helper()
	p := make([]byte, n)
	if err := r.o.ReadAt(p, off); err != nil {
		r.t.Fatal(err)
	}
	clear(p)
}

func (r *rig) wantCopied(want uint64) {
	r.t.Helper()
	if got := r.o.bytesAt(copied); got != want {
		r.t.Fatalf("%d bytes are copied, want %d", got, want)
	}
}

func TestShortReadsAreStoredAfterTheReply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newFullRig(t, 1<<20)
		r.h.wg.Go(r.h.keepPending)
		for i := range uint64(2) {
			r.readAndReuse(i*shortRead, shortRead)
			r.wantCopied(i * shortRead)
			time.Sleep(keepDelay)
			synctest.Wait()
			r.wantCopied((i + 1) * shortRead)
		}
		r.check(r.base.b)
	})
}

func TestClientsStoreTheirReadsWhenTooManyWait(t *testing.T) {
	r := newFullRig(t, 2*maxPendingBytes)
	for off := uint64(0); off <= maxPendingBytes; off += shortRead {
		r.readAndReuse(off, shortRead)
	}
	r.wantCopied(shortRead)
}

func TestPendingReadDoesNotReplaceALaterWrite(t *testing.T) {
	r := newFullRig(t, 1<<20)
	r.readAndReuse(0, 2*overlayBlock)
	want := bytes.Clone(r.base.b)
	copy(want, bytes.Repeat([]byte{7}, overlayBlock))
	if err := r.o.WriteAt(want[:overlayBlock], 0); err != nil {
		t.Fatal(err)
	}
	r.h.keep(r.h.pending.take()...)
	r.wantCopied(overlayBlock)
	r.check(want)
}

// The base changes when written blocks are released, and the block may then be in the base again.
func TestPendingReadOfAnEarlierBaseIsDropped(t *testing.T) {
	r := newFullRig(t, 1<<20)
	r.readAndReuse(0, overlayBlock)
	r.base.b[0]++
	r.o.version.Add(1)
	r.h.keep(r.h.pending.take()...)
	r.check(r.base.b)
}
