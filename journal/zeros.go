package journal

import "github.com/redoubt-dr/redoubt/internal/base/vfs"

// A new segment file is only allocated. The first write to each of its blocks then changes the
// file system's metadata, and the next sync has to write that too. This hardly matters if the sync
// covers many blocks, but it more than doubles the time of a small one. So while syncs are small,
// the writer keeps a stretch of zeros ahead of its batches, and one sync pays for the whole stretch.

const (
	// smallSync is the most bytes that a small sync covers. Writing that many
	// zeros takes about as long as writing the metadata.
	smallSync = 128 << 10
	// zerosAhead is the longest stretch of zeros. The next sync waits for all of it.
	zerosAhead = 1 << 20
	// zeroChunk is how many zeros are written at a time. The page cache makes folios
	// of that size, and ext4 walks all blocks of a folio for each write into it.
	zeroChunk = 64 << 10
)

var zeroBytes [zeroChunk]byte // only ever read

// syncPattern tracks how many bytes are appended between syncs.
type syncPattern struct {
	syncs   int64 // the journal's count of syncs at the last batch
	pending int64 // bytes since that count changed
	run     int64 // bytes since a sync was last larger than smallSync
}

// add counts a batch of n bytes, and returns how many zeros are worth writing after it. That is
// never more than the run of small syncs has written, so a nearly idle group writes none.
func (p *syncPattern) add(n, syncs int64) int64 {
	if syncs != p.syncs {
		p.syncs, p.pending = syncs, 0
	}
	p.pending, p.run = p.pending+n, p.run+n
	if p.pending > smallSync {
		p.run = 0
	}
	if p.run < 2*smallSync {
		return 0
	}
	return min(p.run, zerosAhead)
}

// zeroAhead is called with appendMu held, after a batch of n bytes was written to s.
func (j *Journal) zeroAhead(s *segment, n int64) error {
	ahead := j.wr.pattern.add(n, j.count.syncs.Load())
	if s.w.end <= s.written {
		return nil
	}
	s.written = min(s.w.end+ahead, s.limit())
	return writeZeros(s.file, s.w.end, s.written)
}

// writeZeros fills the range [from, to) of f with zeros.
func writeZeros(f vfs.File, from, to int64) error {
	for from < to {
		n := min(zeroChunk-from%zeroChunk, to-from)
		if err := writeFull(f, zeroBytes[:n], from); err != nil {
			return err
		}
		from += n
	}
	return nil
}
