package detect

import (
	"cmp"
	"math/rand/v2"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/safeguard/suspicion"
)

const (
	// pieceSize is the most that one sample reads.
	pieceSize = 64 << 10
	// firstStride is the fewest written bytes for each sample of the first look, so that a trickle
	// of writes is seldom read at all.
	firstStride = 512 << 10
	// closerLook is how many times more samples are taken once something looks suspicious.
	closerLook = 8
	// One sample stands for at most this many bytes and this many files, so that a suspicion always
	// rests on many samples.
	maxSampleBytes = 1 << 20
	maxFileWeight  = 8
	// restoredWeight is how many replaced bytes one restored byte cancels.
	restoredWeight = 3
)

// A reader reads the disks at one recovery point. *view.View is one.
type reader interface {
	ReadThrough(d redoubt.DiskID, p []byte, off uint64) error
}

// A run is a range of a disk that was written completely.
type run struct {
	disk redoubt.DiskID
	redoubt.Extent
	archive bool // It holds the start of a compressed file.
	suspect bool // It may have overwritten compressed files with random data.
}

// mergeRuns sorts runs, joins those that touch, and drops those shorter than a block.
func mergeRuns(runs []run) []run {
	slices.SortFunc(runs, func(a, b run) int { return cmp.Or(cmp.Compare(a.disk, b.disk), cmp.Compare(a.Off, b.Off)) })
	out := runs[:0]
	for _, r := range runs {
		if n := len(out); n > 0 && out[n-1].disk == r.disk && r.Off <= out[n-1].End() {
			out[n-1].Len = max(out[n-1].End(), r.End()) - out[n-1].Off
		} else {
			out = append(out, r)
		}
	}
	return slices.DeleteFunc(out, func(r run) bool { return r.Len < blockSize })
}

func totalLength(runs []run) (total uint64) {
	for _, r := range runs {
		total += r.Len
	}
	return total
}

// A window is the writes between two recovery points.
type window struct {
	old, now reader
	runs     []run
	rand     *rand.Rand
	timeouts int // of the track

	unfinishedArchive bool
	buf               [2*pieceSize + blockSize]byte
}

// An estimate extends the findings in the samples to a whole window.
type estimate struct {
	suspicion.Evidence // may be negative
	random             float64
	likelyHeaders      float64 // lost headers that an unfinished archive would explain
	unfinishedArchive  bool
}

// examine takes n samples, and more if they look suspicious or if closely is set.
func (w *window) examine(n int, closely bool) (e estimate, err error) {
	if err := w.checkStarts(n); err != nil {
		return e, err
	}
	if !closely {
		if e, closely, err = w.sample(n, firstStride, true); err != nil {
			return e, err
		}
		e.Evidence = suspicion.Evidence{}
	}
	if closely {
		if e, _, err = w.sample(n*closerLook, blockSize, false); err != nil {
			return e, err
		}
	}
	lost, err := w.countHeaders(maxWindow >> (2 * w.timeouts))
	e.Headers, e.likelyHeaders = float64(lost.certain), float64(max(lost.likely-lost.reused, 0))
	e.unfinishedArchive = w.unfinishedArchive
	return e, err
}

// checkStarts looks for a new or a lost header at the start of the n longest runs, and of more once
// it has found a lost one. A node that is short of samples leaves the short runs to sampling.
func (w *window) checkStarts(n int) error {
	slices.SortStableFunc(w.runs, func(a, b run) int { return cmp.Compare(b.Len, a.Len) })
	for i, most := 0, n; i < min(most, len(w.runs)) && (n >= maxSamples || w.runs[i].Len > pieceSize); i++ {
		r, block := &w.runs[i], w.buf[:blockSize]
		err := w.now.ReadThrough(r.disk, block, r.Off)
		if err == nil && isArchive(block) && r.Len > pieceSize {
			err = w.noteArchive(r)
		} else if err == nil && !isArchive(block) && mayBeEncrypted(block) {
			err = w.old.ReadThrough(r.disk, block, r.Off)
			if r.suspect = isArchive(block); r.suspect {
				most = n * closerLook
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// noteArchive marks r, and checks whether it ends with the end of a file.
func (w *window) noteArchive(r *run) error {
	if r.archive {
		return nil
	}
	r.archive = true
	block := w.buf[:blockSize]
	err := w.now.ReadThrough(r.disk, block, r.End()-blockSize)
	if _, ends := unpadded(block); err == nil && !ends {
		w.unfinishedArchive = true
	}
	return err
}

// sample examines at most n pieces, evenly spaced among the written bytes from a random start. A
// quick look does not read the old content of pieces that cannot be encrypted.
func (w *window) sample(n int, minStride uint64, quick bool) (e estimate, suspicious bool, err error) {
	stride := max(totalLength(w.runs)/uint64(n)+1, minStride)
	next := w.rand.Uint64N(stride) // counted from the start of the run
	for i := range w.runs {
		r, replaced := &w.runs[i], 0.0
		for next < r.Len {
			start := next / pieceSize * pieceSize
			size := min(pieceSize, r.Len-start)
			for next < start+size {
				next += stride
			}
			f, err := w.piece(r.disk, r.Off+start, size/blockSize*blockSize, quick)
			if err == nil && f.archives > 0 {
				err = w.noteArchive(r)
			}
			if err != nil {
				return e, false, err
			}
			weight := max(1, float64(stride)/float64(size))
			capped := min(weight, maxSampleBytes/float64(size))
			replaced += capped * float64(f.replaced)
			e.Bytes -= capped * float64(restoredWeight*f.restored)
			e.Files += min(weight, maxFileWeight) * float64(f.files-f.archives)
			e.random += weight * float64(f.random)
			r.suspect = r.suspect || f.overCompressed
			suspicious = suspicious || f.files > 0 || f.overCompressed && !r.archive
		}
		if next -= r.Len; !r.archive && replaced > 0 {
			e.Bytes, suspicious = e.Bytes+replaced, true
		}
	}
	return e, suspicious, nil
}

func (w *window) piece(d redoubt.DiskID, off, size uint64, quick bool) (findings, error) {
	if size == 0 {
		return findings{}, nil
	}
	previous, now, old := w.buf[:blockSize], w.buf[blockSize:][:size], w.buf[blockSize+pieceSize:][:size]
	if err := w.now.ReadThrough(d, now, off); err != nil || quick && !mayBeEncrypted(now) {
		return findings{}, err
	}
	if off < blockSize {
		clear(previous)
	} else if err := w.now.ReadThrough(d, previous, off-blockSize); err != nil {
		return findings{}, err
	}
	if err := w.old.ReadThrough(d, old, off); err != nil {
		return findings{}, err
	}
	return compare(old, now, previous), nil
}
