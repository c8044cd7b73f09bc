package detect

import "bytes"

const (
	// searchLimit is how far a run is followed after the last header in it.
	searchLimit = 16 << 20
	// minCertain is the size from which two files are unlikely to have the same blocks by chance.
	minCertain = 32 << 10
)

// lostHeaders counts compressed files whose header has turned into random data.
//
// That also happens when an archive is written over deleted photos. But the archive runs on across
// the ends of the old files, whereas a file that is encrypted in place ends where it did before.
type lostHeaders struct {
	certain int // The random data begins and ends in the same blocks as the file did.
	likely  int // The file is small, or only its beginning was seen to change.
	reused  int // signs that new files are taking the space of deleted ones
}

// countHeaders follows the suspect runs from their start, for at most budget bytes in all.
func (w *window) countHeaders(budget int) (lost lostHeaders, err error) {
	for _, r := range w.runs {
		s := headerScan{atStart: true}
		for off := r.Off; r.suspect && off < r.End() && budget > 0 && s.promising(); off += pieceSize {
			size := min(pieceSize, r.End()-off)
			budget -= int(size)
			clear(w.buf[:]) // A write that ends within a block ends a file.
			old, now := w.buf[:pieceSize], w.buf[pieceSize:]
			if err = w.old.ReadThrough(r.disk, old[:size], off); err == nil {
				err = w.now.ReadThrough(r.disk, now[:size], off)
			}
			if err != nil {
				return lost, err
			}
			for i := uint64(0); i < size; i += blockSize {
				s.next(old[i:][:blockSize], now[i:][:blockSize])
			}
		}
		s.endFile(false)
		lost = lostHeaders{lost.certain + s.certain, lost.likely + s.likely, lost.reused + s.reused}
	}
	return lost, nil
}

// A headerScan reads the consecutive blocks of one run.
type headerScan struct {
	lostHeaders
	atStart  bool // A new file can begin with the next block.
	oldEnded bool // The last block was the end of an old file.
	inFile   bool // The last block belongs to a file that has lost its header.
	length   int  // bytes since the last old header

	all, changed histogram // of the bytes of that file's first piece
}

func (s *headerScan) promising() bool {
	return s.length < searchLimit && s.reused < s.certain+s.likely+4
}

func (s *headerScan) next(was, is []byte) {
	data, ends := unpadded(is)
	same := bytes.Equal(was, is)
	if same {
		s.endFile(false)
	} else if isArchive(is) || isArchive(was) && !s.atStart {
		s.reused++
		s.inFile = false
	} else if isArchive(was) && !hasHeader(is) {
		s.inFile, s.length, s.all, s.changed = true, 0, histogram{}, histogram{}
	}
	if s.inFile && s.length < pieceSize {
		s.all.add(data)
		s.changed.addChanged(was, data)
	}
	s.length += blockSize
	if _, s.oldEnded = unpadded(was); ends {
		s.endFile(true)
	}
	s.atStart = ends || same
}

// endFile counts the current file. padded tells whether the new data has ended as a file does.
func (s *headerScan) endFile(padded bool) {
	switch {
	case !s.inFile:
	case padded != s.oldEnded, !s.all.random() && !s.changed.random():
		s.reused++
	case padded && s.length >= minCertain:
		s.certain++
	default:
		s.likely++
	}
	s.inFile = false
}
