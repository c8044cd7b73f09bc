package ship

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash"
	"slices"

	"github.com/redoubt-dr/redoubt"
)

// SealLen is the length of a seal in bytes.
const SealLen = ed25519.SignatureSize

// Sealer has the key of one run, which never leaves the source's memory.
type Sealer struct{ key ed25519.PrivateKey }

// Seal signs the content of d, however that is cut into blocks and compressed.
func (s *Sealer) Seal(d *Delta) ([]byte, error) {
	sum, err := d.contentSum()
	if err != nil {
		return nil, err
	}
	return ed25519.Sign(s.key, sum), nil
}

// CheckSeal returns redoubt.ErrDenied unless d has the content that was sealed under w.
func (w *Warrant) CheckSeal(d *Delta, seal []byte) error {
	sum, err := d.contentSum()
	if err != nil || ed25519.Verify(w.Key, sum, seal) {
		return err
	}
	return &redoubt.Error{Op: "check the signature of the relayed writes", Object: fmt.Sprintf("%s %d:%d-%d", d.Group, d.Epoch, d.First, d.Last),
		Err: fmt.Errorf("the relayed writes differ from those that %s signed: %w", w.Source, redoubt.ErrDenied), Hint: "check the relay's disk and memory; the host sends the data again automatically"}
}

// contentHash sums what a seal covers: each entry with its data, then the header.
type contentHash struct {
	h   hash.Hash
	buf [entryLen]byte
}

func newContentHash() *contentHash { return &contentHash{h: sha256.New()} }

func (c *contentHash) add(e Entry, data []byte) {
	e.Block, e.BlockOff = 0, uint32(len(data))
	c.h.Write(appendEntry(c.buf[:0], &e))
	c.h.Write(data)
}

// sum returns the text that is signed.
func (c *contentHash) sum(d *Delta) []byte {
	header := encodeNumbers(uint64(d.Epoch), uint64(d.First), uint64(d.Last), uint64(d.FirstTime), uint64(d.LastTime), uint64(d.Baseline))
	return append(c.h.Sum(header), d.Group...)
}

func (d *Delta) contentSum() ([]byte, error) {
	c := newContentHash()
	err := d.eachBounded(func(e *Entry, data []byte) error {
		c.add(*e, data)
		return nil
	})
	return c.sum(d), err
}

// eachBounded is Each for a delta of which nobody has vouched yet: it inflates no block twice,
// and no more than a Sender puts into one delta.
func (d *Delta) eachBounded(fn func(e *Entry, data []byte) error) (err error) {
	total := 0
	for i := range d.Entries {
		total += int(d.Entries[i].DataLen)
	}
	if n := max(total, d.RawLen()); n > rawMost*MaxDeltaSize {
		return corrupt("the batch of writes would decompress to %d bytes, more than the limit", n)
	}
	blocks := make([][]byte, len(d.blocks))
	for i := range blocks {
		if blocks[i], err = d.Block(i); err != nil {
			return err
		}
	}
	for i := range d.Entries {
		e := &d.Entries[i]
		var data []byte
		if e.HasData() {
			data = blocks[e.Block][e.BlockOff : e.BlockOff+e.DataLen]
		}
		if err := fn(e, data); err != nil {
			return err
		}
	}
	return nil
}

// From returns a new delta with what d has from the LSN first on, which must lie in it.
func (d *Delta) From(first redoubt.LSN) (*Delta, error) {
	b := NewBuilder(d.Group, d.Epoch, NewCompressor(CodecS2))
	defer b.release()
	b.d.First, b.d.FirstTime = first, d.LastTime
	if i := slices.IndexFunc(d.Entries, func(e Entry) bool { return e.LSN >= first }); i >= 0 {
		b.d.FirstTime = d.Entries[i].Time
	}
	err := d.eachBounded(func(e *Entry, data []byte) error {
		if e.LSN < first {
			return nil
		}
		if e.Kind == redoubt.KindBaseline && len(data) == 8 {
			b.d.Baseline = max(b.d.Baseline, redoubt.LSN(binary.BigEndian.Uint64(data)))
		}
		b.d.Last, b.d.LastTime = e.LSN, e.Time
		return b.Put(e.Kind, e.Disk, e.Extent, data, e.CRC)
	})
	if err != nil {
		return nil, err
	}
	b.d.Last, b.d.LastTime = d.Last, d.LastTime
	return b.Finish()
}
