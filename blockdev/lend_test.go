package blockdev

import (
	"bytes"
	"testing"
)

func TestMoveCarriesWaitingWrites(t *testing.T) {
	type write struct {
		typ uint16
		off uint64
		n   uint32
	}
	for name, writes := range map[string][]write{
		"batch":          {{cmdWrite, 0, 4096}, {cmdFlush, 0, 0}, {cmdTrim, 512, 512}, {cmdWrite, pieceMax - 512, 1024}},
		"large":          {{cmdWrite, 512, 3 << 20}},
		"unaligned":      {{cmdWrite, 3, 100}},
		"unaligned end":  {{cmdWrite, pieceMax - 512, 600}},
		"unaligned zero": {{cmdWrite, 0, 4096}, {cmdWriteZeroes, 3, 100}},
	} {
		for _, on := range nodeNames[:2] {
			d := newMovingDisk(t)
			c, old := d.client(on), d.rig.g
			_, err := old.Hold(MaxHold) // Writes wait in the same way for free space.
			d.check(err)
			var input []byte
			want := make([]byte, movingSize)
			for i, w := range writes {
				input = append(input, header(0, w.typ, uint64(i), w.off, w.n)...)
				data := want[w.off:][:w.n]
				if clear(data); w.typ == cmdWrite {
					copy(data, bytes.Repeat([]byte("1234567"), len(data)))
					input = append(input, data...)
				}
			}
			go func() { _, _ = c.nc.Write(input) }()
			d.until("a waiting write", func() bool {
				old.mu.Lock()
				defer old.mu.Unlock()
				return old.waiting > 0
			})
			if d.move("c"); old.acknowledged() > 0 {
				t.Fatalf("%s on %s: the move waited for the writes", name, on)
			}
			for range writes {
				if cookie, errno, _ := c.answer(0); errno != 0 {
					t.Errorf("%s on %s: request %d failed with %d", name, on, cookie, errno)
				}
			}
			c.do(0, cmdFlush, 0, 0, nil) // fails on a surplus reply
			if diff := differ(d.content(), want); diff != "" {
				t.Errorf("%s on %s: %s", name, on, diff)
			}
		}
	}
}
