package blockdev

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"unsafe"

	"github.com/redoubt-dr/redoubt"
)

// observedReads is a backing that shows each read's buffer to a function.
type observedReads struct {
	Backing
	cached  bool
	observe func(p []byte)
}

func (b observedReads) ReadAt(p []byte, off uint64) error {
	b.observe(p)
	return b.Backing.ReadAt(p, off)
}

func (b observedReads) TryReadAt(p []byte, off uint64) bool {
	return b.cached && b.ReadAt(p, off) == nil
}

// readAll sends READs of the given lengths together, and waits for their replies.
func readAll(t *testing.T, sock string, structured bool, lengths ...uint32) {
	t.Helper()
	c, err := newCaller(sock, "d1", structured)
	if err != nil {
		t.Fatal(err)
	}
	defer c.nc.Close()
	if err := c.nc.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	var calls []call
	for _, n := range lengths {
		calls = append(calls, call{typ: cmdRead, len: n})
	}
	if _, err := c.post(calls...); err != nil {
		t.Fatal(err)
	}
	for range calls {
		if a, err := c.next(); err != nil || a.errno != 0 {
			t.Fatalf("read: %v, error %d", err, a.errno)
		}
	}
}

// No path of a READ copies to just after the start of a sector: see replyShift.
func TestReadsAvoidSlowCopies(t *testing.T) {
	for _, readMemory := range []int64{0, 1} {
		for _, cached := range []bool{false, true} {
			observe := func(p []byte) {
				if at := uintptr(unsafe.Pointer(unsafe.SliceData(p))) % redoubt.SectorSize; at > 0 && at < 32 {
					t.Errorf("cached %v: %d bytes are read to %d bytes after the start of a sector", cached, len(p), at)
				}
			}
			r := patterned(t, 1<<20, func(b *memBacking) Backing { return observedReads{b, cached, observe} })
			sv := serve(t, ServerOptions{ReadMemory: readMemory}, r)
			for _, structured := range []bool{false, true} {
				readAll(t, sv.sock, structured, 128<<10, 128<<10, 1<<20)
			}
		}
	}
}

// One connection's reads wait for a slow backing, such as a recovery point on other nodes, together.
func TestSlowReadsOverlap(t *testing.T) {
	const depth = 16
	var waiting atomic.Int32
	together := make(chan struct{})
	release := sync.OnceFunc(func() { close(together) })
	defer release()
	observe := func([]byte) {
		if waiting.Add(1) == depth {
			release()
		}
		<-together
	}
	r := patterned(t, 1<<20, func(b *memBacking) Backing { return observedReads{b, false, observe} })
	lengths := make([]uint32, depth)
	for i := range lengths {
		lengths[i] = 128 << 10
	}
	readAll(t, serve(t, ServerOptions{}, r).sock, true, lengths...)
}
