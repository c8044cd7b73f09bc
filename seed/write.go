package seed

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"io"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
	"github.com/redoubt-dr/redoubt/ship"
)

// Disks are read for a seed; see blockdev.Group.
type Disks interface {
	NextData(d redoubt.DiskID, from uint64) (redoubt.Extent, bool)
	ReadCurrent(d redoubt.DiskID, p []byte, off uint64) error
}

// A delta is closed at so many bytes of data, or so many entries.
const (
	deltaBytes   = 4 << 20
	deltaEntries = 2 << 10
)

// Write writes a seed of h.Disks to out; it sets Version and ID. The seed is encrypted for site,
// unless that is nil.
func Write(ctx context.Context, out io.Writer, h Header, site secret.PublicKey, disks Disks) error {
	h.Version, h.ID = plainVersion, strings.ToLower(rand.Text())
	if site != nil {
		h.Version = encryptedVersion
	}
	w := writer{out: out, header: h, comp: ship.NewCompressor(ship.CodecZstd)}
	if err := w.begin(site); err != nil {
		return err
	}
	for _, d := range h.Disks {
		if err := w.disk(ctx, d, disks); err != nil {
			return err
		}
	}
	if err := w.closeDelta(); err != nil {
		return err
	}
	return w.frame(frameEnd, binary.LittleEndian.AppendUint64(nil, w.deltas))
}

type writer struct {
	out    io.Writer
	header Header
	key    *secret.Key // nil if the seed is not encrypted
	comp   *ship.Compressor
	delta  *ship.Builder
	deltas uint64 // that are written
}

func (w *writer) begin(site secret.PublicKey) error {
	head, err := json.Marshal(w.header)
	if err != nil {
		return err
	}
	if _, err := io.WriteString(w.out, magic); err != nil {
		return err
	}
	if err := wire.WriteFrame(w.out, frameHeader, head); err != nil {
		return err
	}
	if site != nil {
		w.key = new(secret.NewKey())
		locked, err := site.Lock(*w.key, newLock(w.header.Group, head).Label())
		if err != nil {
			return err
		}
		if err := wire.WriteFrame(w.out, frameKey, locked); err != nil {
			return err
		}
	}
	return w.openDelta()
}

// frame writes a delta or the end.
func (w *writer) frame(typ uint8, body []byte) error {
	if w.key != nil {
		body = w.key.Seal(body, frameLabel(typ, w.deltas))
	}
	return wire.WriteFrame(w.out, typ, body)
}

// disk writes what d holds, without its holes and what it has grown by meanwhile.
func (w *writer) disk(ctx context.Context, d redoubt.Disk, disks Disks) error {
	buf := make([]byte, ship.MaxBlock)
	for e, more := disks.NextData(d.ID, 0); more && e.Off < d.Size && ctx.Err() == nil; e, more = disks.NextData(d.ID, e.End()) {
		if w.delta.RawLen() >= deltaBytes || w.delta.Entries() >= deltaEntries {
			if err := w.closeDelta(); err != nil {
				return err
			}
		}
		e.Len = min(e.Len, ship.MaxBlock-e.Off%ship.MaxBlock, d.Size-e.Off)
		if err := disks.ReadCurrent(d.ID, buf[:e.Len], e.Off); err != nil {
			return err
		}
		if err := w.delta.PutCopy(d.ID, e.Off, buf[:e.Len]); err != nil {
			return err
		}
	}
	return ctx.Err()
}

func (w *writer) openDelta() error {
	w.delta = ship.NewBuilder(w.header.Group, 1, w.comp)
	return w.delta.Advance(redoubt.LSN(w.deltas+1), w.header.Written.UnixNano())
}

// closeDelta writes the delta, and opens the next one.
func (w *writer) closeDelta() error {
	d, err := w.delta.Finish()
	if err != nil {
		return err
	}
	if err := w.frame(frameDelta, d.Encoded()); err != nil {
		return err
	}
	w.deltas++
	return w.openDelta()
}
