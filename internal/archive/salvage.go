package archive

import (
	"context"
	"errors"
	"sync"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
)

// An objectRange is a part of an object, or all of it if end is 0.
type objectRange struct {
	object
	off, end int64
}

// losses remembers what could not be read, so that skipping damage does not ask again for each block.
type losses struct {
	manifest object
	failed   sync.Map // errors by objectRange
}

func (l *losses) read(ctx context.Context, b *Bucket, part objectRange, open func([]byte) error) error {
	whole := objectRange{object: part.object}
	for _, key := range []objectRange{whole, part} {
		if err, ok := l.failed.Load(key); ok {
			return err.(error)
		}
	}
	brief := context.WithValue(ctx, attemptLimit{}, 4)
	read := func() error { return b.read(brief, part.object, part.off, part.end-part.off, open) }
	reachable := func(ctx context.Context) bool {
		_, err := b.get(ctx, l.manifest, 0, 1)
		return err == nil
	}
	// A failed disk looks like an outage, but only for some ranges. Reading the manifest waits for the
	// end of a real outage. A range is lost if it fails between two successful reads of the manifest.
	err := read()
	for errors.Is(err, redoubt.ErrUnavailable) && reachable(ctx) {
		if err = read(); errors.Is(err, redoubt.ErrUnavailable) && reachable(brief) {
			err = errDamaged
		}
	}
	if errors.Is(err, errMissing) {
		l.failed.Store(whole, err)
	} else if errors.Is(err, errDamaged) {
		l.failed.Store(part, err)
	}
	return err
}

// skips reports whether err is damage that the reader should skip.
func (r *Reader) skips(err error) bool {
	return r.options.Missing != nil && errors.Is(err, errDamaged)
}

// salvage reads a range of a damaged window in smaller steps, and notes the blocks that are lost.
func (r *Reader) salvage(ctx context.Context, d redoubt.Disk, l *load, e redoubt.Extent, step uint64) error {
	for off := e.Off; off < e.End(); off += step {
		part := redoubt.Extent{Off: off, Len: min(step, e.End()-off)}
		entries, err := r.entries(ctx, d, 0, part)
		if err == nil {
			if entries, err = r.read(ctx, d, l.data[off-l.off:][:part.Len], off); r.skips(err) && step > blockSize {
				err = r.salvage(ctx, d, l, part, blockSize)
			}
		}
		if r.skips(err) {
			entries, l.missing = make([]entry, step/blockSize), extents.Union(append(l.missing, part))
		} else if err != nil {
			return err
		}
		l.entries = append(l.entries, entries...)
	}
	return nil
}
