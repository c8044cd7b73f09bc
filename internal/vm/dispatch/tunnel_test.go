package dispatch

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/vm/runner"
)

// A request must be read exactly, because NBD follows it.
func FuzzTunnelRequest(f *testing.F) {
	f.Add([]byte("NABCDEFGHIJKLMNOP and what follows"))
	f.Add([]byte("EABCDEFGHIJKLMNOP\x05\x00\x00\x00\x00\x00\x00\x00 and what follows"))
	f.Fuzz(func(t *testing.T, sent []byte) {
		rest := bytes.NewBuffer(sent)
		r, err := readTunnelRequest(rest)
		read := append([]byte{r.kind}, r.id...)
		if r.kind == runner.TunnelEpoch {
			read = binary.LittleEndian.AppendUint64(read, uint64(r.epoch))
		}
		if err == nil && !bytes.Equal(append(read, rest.Bytes()...), sent) {
			t.Errorf("read %+v from %q, leaving %q", r, sent, rest)
		}
	})
}
