package blockdev

import (
	"bytes"
	"testing"

	"github.com/pojntfx/go-nbd/pkg/protocol"
)

// wantDurableWrites sends each kind of write without FUA, and checks that the journal was synced before the reply.
func (c *client) wantDurableWrites(when string, r *rig) {
	c.t.Helper()
	for _, w := range []struct {
		what    string
		typ     uint16
		n       uint32
		payload []byte
	}{
		{"write", cmdWrite, 4096, bytes.Repeat([]byte{1}, 4096)},
		{"unaligned write", cmdWrite, 100, bytes.Repeat([]byte{2}, 100)},
		{"zeroing", cmdWriteZeroes, 512, nil},
		{"trim", cmdTrim, 4096, nil},
	} {
		before := r.j.Head().LSN
		errno, _ := c.do(0, w.typ, 0, w.n, w.payload)
		if durable, head := r.j.Durable(), r.j.Head().LSN; errno != 0 || head == before || durable != head {
			c.t.Errorf("%s, %s: error %d; the journal went from %d to %d, and is durable up to %d", when, w.what, errno, before, head, durable)
		}
	}
	if errno, data := c.do(0, cmdRead, 0, 4096, nil); errno != 0 || !bytes.Equal(data, make([]byte, 4096)) {
		c.t.Errorf("%s: the read has error %d, or the trimmed range is not zero", when, errno)
	}
}

func TestWriteThroughSurvivesARestart(t *testing.T) {
	sv, b := barred(t)
	c, ordinary := sv.client(t, "d1@"+WriteThrough), sv.client(t, "d1")
	c.wantDurableWrites("at first", sv.rig)

	b.mu.Lock() // Another client's write does not wait for a sync.
	func() {
		defer b.mu.Unlock()
		ordinary.request(write1)
		ordinary.want(0, write1)
	}()

	sv.mustRestart(t, 2)
	c.wantDurableWrites("after a restart", sv.rig)
}

func TestWriteThroughFollowsMoves(t *testing.T) {
	d := newMovingDisk(t)
	c := d.nodes["a"].client(t, "d1@one"+WriteThrough)
	c.wantDurableWrites("on the serving node", d.rig)
	d.move("b")
	c.wantDurableWrites("through another node", d.rig)
	d.move("a")
	c.wantDurableWrites("after moving back", d.rig)
}

func TestWriteThroughIsPartOfTheName(t *testing.T) {
	d := newMovingDisk(t)
	c := d.nodes["a"].dial(t)
	c.hello(uint32(protocol.NEGOTIATION_HANDSHAKE_FLAG_FIXED_NEWSTYLE))
	if typ, _ := c.option(protocol.NEGOTIATION_ID_OPTION_INFO, goData("d1@two"+WriteThrough)); typ != repErrPolicy {
		t.Errorf("another generation gets reply %#x", typ)
	}
	_, infos := c.option(protocol.NEGOTIATION_ID_OPTION_INFO, goData("d1@"+WriteThrough, protocol.NEGOTIATION_TYPE_INFO_NAME))
	if all := bytes.Join(infos, nil); !bytes.HasSuffix(all, []byte("d1@one"+WriteThrough)) {
		t.Errorf("a client that reconnects with the server's name for the export loses write-through: %q", all)
	}
	device := attachedDevice{backend: backend("disk, one", "d1@one"+WriteThrough)}
	if device.same(backend("disk, one", "d1@one"), 0) == nil {
		t.Error("a device can be reconnected without write-through")
	}
}
