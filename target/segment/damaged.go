package segment

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
)

// A damaged record stays in the log until a better one has replaced it, because its good chunks may
// be the last copy. The ranges of a shard that cannot be read are its gaps.
//
// Every chunk's checksum is bound to the shard and to the chunk's number. So a chunk that matches
// is good even if the header that lists the checksum is damaged elsewhere.
//
// Which records are damaged is known only in memory. When such a record is copied, the checksums of
// its gaps are stored inverted, so that the copy has the same gaps.

// mark is what is known of a damaged record.
//
// A disk can fail for a while and then recover, and compaction deletes what a node reports as lost.
// So the result of a search is trusted only for as long again as the record had been damaged by then.
type mark struct {
	gaps    []redoubt.Extent
	since   time.Time // when the record was marked
	expires time.Time // when all of the record must be searched for gaps again
}

func newMark() *mark { return &mark{since: time.Now()} }

// IsDamage reports whether an error means that stored bytes are wrong or unreadable.
func IsDamage(err error) bool {
	return errors.Is(err, redoubt.ErrCorrupt) || errors.Is(err, syscall.EIO)
}

// MarkDamaged notes that a shard's record is damaged, so that the next Put replaces it. If it is
// marked already, Gaps searches it again.
func (l *Log) MarkDamaged(id ID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if k, known := l.key(id); known {
		l.marks[k] = newMark()
	}
}

// IsDamaged reports whether the shard is known to be damaged.
func (l *Log) IsDamaged(id ID) bool { return l.markOf(id) != nil }

func (l *Log) markOf(id ID) *mark {
	l.mu.RLock()
	defer l.mu.RUnlock()
	k, _ := l.key(id)
	return l.marks[k]
}

// Intact reports whether a shard is stored without damage. It reads a record that is older than the
// opening of the log, because a mark that it had then is gone.
func (l *Log) Intact(id ID) (bool, error) {
	p, ok, err := l.find(id)
	if err != nil || !ok || l.IsDamaged(id) {
		return false, err
	}
	if p.file > l.lastAtOpen {
		return true, nil
	}
	if err = l.Scrub(id); IsDamage(err) {
		l.MarkDamaged(id)
		return false, nil
	}
	return err == nil, err
}

// Gaps returns the ranges of a shard that cannot be read, sorted. It reads the whole shard, unless
// the shard is marked and was read recently.
func (l *Log) Gaps(id ID) ([]redoubt.Extent, error) {
	info, err := l.Info(id)
	if err != nil {
		return nil, err
	}
	if m := l.markOf(id); m != nil {
		l.mu.RLock()
		known := *m
		l.mu.RUnlock()
		if time.Now().Before(known.expires) {
			return slices.Clone(known.gaps), nil
		}
	}
	_, gaps, err := l.Salvage(id, 0, info.ShardLen)
	return gaps, err
}

// Salvage is ReadRange for a shard that may be damaged. It returns zeros in place of the gaps, and
// the gaps within the range as offsets in the shard.
func (l *Log) Salvage(id ID, off, n uint32) (data []byte, gaps []redoubt.Extent, err error) {
	m, whole := l.markOf(id), false
	data, err = l.salvage("read the intact parts of shard", id, func(p place, h *header) (b []byte, err error) {
		if uint64(off)+uint64(n) > uint64(p.shardLen) {
			return nil, redoubt.ErrInvalid
		}
		whole = n == p.shardLen
		b, gaps, err = l.goodChunks(p, h, off, n)
		return b, err
	})
	if err == nil && m != nil {
		l.mu.Lock()
		if whole {
			m.gaps, m.expires = nil, time.Now().Add(time.Since(m.since))
		}
		m.gaps = extents.Union(slices.Concat(m.gaps, gaps))
		l.mu.Unlock()
	}
	return data, gaps, err
}

// SalvageHead is ReadHead for a record whose header may be damaged. If the checksum in the header
// is damaged, the head counts as damaged too.
func (l *Log) SalvageHead(id ID) ([]byte, error) {
	return l.salvage("read the table of writes of shard", id, l.headAt)
}

// salvage calls read with what is left of the record's header. What it finds counts only if the
// record is still in place afterwards, because the space of a freed record reads as damage.
func (l *Log) salvage(op string, id ID, read func(place, *header) ([]byte, error)) ([]byte, error) {
	return l.stable(op, id, func(p place) (b []byte, err error) {
		h, err := l.headerOf(id, p)
		if IsDamage(err) {
			h, err = l.damagedHeader(id, p)
		}
		if err == nil {
			b, err = read(p, h)
		}
		if now, ok, _ := l.find(id); err == nil && (!ok || now != p) {
			err = errStale
		}
		if err != nil {
			return nil, &redoubt.Error{Op: op, Object: id.String(), Err: err}
		}
		return b, nil
	})
}

// oldChunkSize is the chunk size that earlier versions wrote.
const oldChunkSize = 64 << 10

// damagedHeader returns the checksums in a header that does not match its own. The layout follows
// from the lengths in the file's footer, and the key from the file's header.
func (l *Log) damagedHeader(id ID, p place) (*header, error) {
	b := make([]byte, p.headerLen)
	if err := l.readSkippingBadPages(p, b, p.off); err != nil {
		return nil, err
	}
	l.mu.RLock()
	f := l.files[p.file]
	l.mu.RUnlock()
	if f == nil {
		return nil, redoubt.ErrClosed
	}
	le, table := binary.LittleEndian, fixedLen+len(id.Group)+len(id.UUID)
	for _, size := range []uint32{chunkSize, oldChunkSize} {
		n, extra := chunks(p.shardLen, size), 0
		if f.key != 0 {
			extra = encryptionLen(n)
		}
		if len(b) != table+4*n+extra+4 {
			continue
		}
		h := &header{ID: id, Len: p.headerLen, HeadLen: p.headLen, ShardLen: p.shardLen, ChunkSize: size, HeadCRC: le.Uint32(b[76:]), Chunks: make([]uint32, n)}
		for i := range h.Chunks {
			h.Chunks[i] = le.Uint32(b[table+4*i:])
		}
		if f.key != 0 {
			h.encryption = decodeEncryption(b[table+4*n:][:extra])
			h.Key = f.key
		}
		return h, h.unlock(l.o.Keys)
	}
	return nil, corrupt("a record's header is damaged, and so is that of its file")
}

// goodChunks reads a range of a shard, and verifies each chunk on its own.
func (l *Log) goodChunks(p place, h *header, off, n uint32) (_ []byte, gaps []redoubt.Extent, _ error) {
	size, wanted := h.ChunkSize, redoubt.Extent{Off: uint64(off), Len: uint64(n)}
	from := off / size * size
	b := make([]byte, min((off+n+size-1)/size*size, h.ShardLen)-from)
	if err := l.readSkippingBadPages(p, b, p.off+int64(h.Len)+int64(h.HeadLen)+int64(from)); err != nil {
		return nil, nil, err
	}
	h.decrypt(b, dataAt+uint64(from))
	bind, at := h.ID.bind(), from
	for chunk := range slices.Chunk(b, int(size)) {
		if c := int(at / size); chunkSum(bind, c, chunk) != h.Chunks[c] {
			clear(chunk)
			gaps = append(gaps, wanted.Intersect(redoubt.Extent{Off: uint64(at), Len: uint64(size)}))
		}
		at += size
	}
	return b[off-from:][:n], extents.Union(gaps), nil
}

// readSkippingBadPages is readAt that leaves zeros where the disk fails or the file has ended.
func (l *Log) readSkippingBadPages(p place, b []byte, off int64) error {
	const page = 4096
	err := l.readAt(p, b, off)
	if !IsDamage(err) {
		return err
	}
	first, last := off/page, (off+int64(len(b))-1)/page
	if first == last {
		clear(b)
		return nil
	}
	half := (first+last+1)/2*page - off
	return errors.Join(l.readSkippingBadPages(p, b[:half], off), l.readSkippingBadPages(p, b[half:], off+half))
}

// invertGaps inverts the checksums of the chunks that touch a gap, and that of a missing head.
func (r *request) invertGaps(gaps []redoubt.Extent, noHead bool) {
	h := r.h
	invert := func(stored *uint32, plaintext int) {
		r.damaged, *stored = true, ^*stored
		if h.Key != 0 { // Counter mode carries the change through to the plaintext.
			sum := h.Sums[4*plaintext:]
			binary.LittleEndian.PutUint32(sum, ^binary.LittleEndian.Uint32(sum))
		}
	}
	if noHead {
		invert(&h.HeadCRC, 0)
	}
	for _, gap := range extents.Widen(slices.Clone(gaps), chunkSize) {
		for c := int(gap.Off / chunkSize); c < min(int(gap.End()/chunkSize), len(h.Chunks)); c++ {
			invert(&h.Chunks[c], 1+c)
		}
	}
}

// moveDamaged writes what is left of a record again, after reading it has failed with cause.
func (l *Log) moveDamaged(ctx context.Context, i *Info, from *hit, cause error) error {
	if !l.IsDamaged(i.ID) {
		l.o.Logger.Error("a stored shard is damaged; only its intact parts are used until it is repaired", "shard", i.ID.String(), "err", cause)
		if l.MarkDamaged(i.ID); !errors.Is(cause, redoubt.ErrCorrupt) {
			return cause // The disk may be able to read it next time.
		}
	}
	data, gaps, err := l.Salvage(i.ID, 0, i.ShardLen)
	switch {
	case errors.Is(err, redoubt.ErrNotFound):
		return nil
	case errors.Is(err, redoubt.ErrCorrupt): // Its checksums cannot be found.
		data, gaps = make([]byte, i.ShardLen), []redoubt.Extent{{Len: uint64(i.ShardLen)}}
	case err != nil:
		return err
	}
	head, err := l.SalvageHead(i.ID)
	noHead := IsDamage(err) || errors.Is(err, redoubt.ErrNotFound)
	if noHead {
		head = make([]byte, i.HeadLen)
	} else if err != nil {
		return err
	}
	r, err := l.newRequest(&Shard{ID: i.ID, K: i.K, M: i.M, Size: i.Size, Head: head, Data: data})
	if err != nil {
		return err
	}
	defer r.free()
	r.from = from
	r.invertGaps(gaps, noHead)
	return l.submit(ctx, r)
}
