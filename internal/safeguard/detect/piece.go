package detect

import (
	"bytes"
	"slices"
)

const (
	blockSize = 4096
	// minTested is the fewest bytes for which the chi-square test is meaningful.
	minTested = 1024
	// maxChiSquare is exceeded by random bytes about once in 10,000 tests (255 degrees of freedom).
	maxChiSquare = 350
	// minPadding is how many zeros at the end of a block are taken for the end of a file.
	minPadding = 8
)

// A histogram counts byte values.
type histogram struct {
	n      int
	counts [256]int
}

func histogramOf(b []byte) (h histogram) {
	h.add(b)
	return h
}

func (h *histogram) add(b []byte) {
	h.n += len(b)
	for _, c := range b {
		h.counts[c]++
	}
}

// addChanged adds the bytes of b that differ from those of other.
func (h *histogram) addChanged(other, b []byte) {
	for i, c := range b {
		if other[i] != c {
			h.counts[c]++
			h.n++
		}
	}
}

func (h *histogram) chiSquare() float64 {
	squares := 0
	for _, c := range h.counts {
		squares += c * c
	}
	return 256*float64(squares)/float64(h.n) - float64(h.n)
}

func (h *histogram) random() bool { return h.n >= minTested && h.chiSquare() < maxChiSquare }

// structured reports whether the bytes have less than 7 bits of collision entropy each, and are not
// merely empty space. Text and programs are structured, and compressed data is not.
func (h *histogram) structured() bool {
	return h.chiSquare() > float64(h.n) && h.counts[0] < h.n*9/10
}

// varied reports whether nearly all values occur, as in any block that holds minTested random bytes.
func (h *histogram) varied() bool {
	missing := 0
	for _, c := range h.counts {
		if c == 0 {
			missing++
		}
	}
	return missing <= 16
}

// signatures begin files whose content is compressed. Each has at least four bytes, because one
// block of ciphertext that passes for an archive hides all the writes around it.
var signatures = []string{
	"\x1f\x8b\x08\x00", "\x1f\x8b\x08\x04", "\x1f\x8b\x08\x08", "\x5d\x00\x00\x00", "\x5d\x00\x00\x80", // gzip and LZMA
	"\xfd7zXZ", "\x28\xb5\x2f\xfd", "\x04\x22\x4d\x18", "LZIP", "\x89LZO", // other compressors
	"PK\x03\x04", "7z\xbc\xaf", "Rar!", "!<arch>\ndebian", "\xed\xab\xee\xdb", "MSCF", "MSWIM", "hsqs", "PACK\x00", "PGDMP", "PAR1", // archives
	"\xff\xd8\xff\xe0", "\xff\xd8\xff\xe1", "\xff\xd8\xff\xe2", "\xff\xd8\xff\xed", "\xff\xd8\xff\xee", "\xff\xd8\xff\xdb", "\xff\xd8\xff\xfe", // JPEG
	"\x89PNG", "GIF8", "II*\x00", "MM\x00*", "RIFF", "OggS", "fLaC", "ID3\x02\x00", "ID3\x03\x00", "ID3\x04\x00", "\x1a\x45\xdf\xa3", "wOFF", "wOF2", "%PDF", // other media
}

// isArchive reports whether a block begins a file in a known compressed format.
func isArchive(block []byte) bool {
	return string(block[4:8]) == "ftyp" || string(block[257:262]) == "ustar" || // MP4, and tar, which often holds compressed files
		string(block[4:10]) == "1AY&SY" || // bzip2
		slices.ContainsFunc(signatures, func(s string) bool { return string(block[:len(s)]) == s })
}

// hasHeader reports whether a block begins like a file of some format, known or not.
func hasHeader(block []byte) bool {
	zlib := block[0] == 0x78 && (0x7800+int(block[1]))%31 == 0
	return zlib || bytes.Count(block[:32], []byte{0}) >= 4 || isArchive(block)
}

// unpadded returns a block without the zeros that follow the end of a file, and whether it has any.
func unpadded(block []byte) (data []byte, ends bool) {
	if data = bytes.TrimRight(block, "\x00"); len(block)-len(data) >= minPadding {
		return data, true
	}
	return block, false
}

// findings describe the change of one piece of a disk.
type findings struct {
	random   int // bytes that are random now
	replaced int // bytes that were structured, and are random now
	restored int // bytes that were random, and are structured now
	files    int // files that lie within the piece and are random from their first byte
	archives int // compressed files that begin in the piece

	overCompressed bool // Random data has replaced a part of a compressed file.
}

// mayBeEncrypted reports whether compare could find replaced bytes or random files in this content.
func mayBeEncrypted(piece []byte) bool {
	for block := range slices.Chunk(piece, blockSize) {
		if h := histogramOf(block); h.varied() {
			return true
		}
	}
	return false
}

// compare examines whole blocks. previous is the block that now precedes them on the disk.
func compare(old, now, previous []byte) (f findings) {
	var all, compressed histogram // of the random blocks, and of the unstructured ones that they replaced
	_, startsFile := unpadded(previous)
	randomFile := false // The current file has been new and random from its start.
	for i := 0; i < len(now); i += blockSize {
		was, is := old[i:i+blockSize], now[i:i+blockSize]
		data, ends := unpadded(is)
		if bytes.Equal(was, is) {
			startsFile, randomFile = ends, false
			continue
		}
		h := histogramOf(data)
		if h.random() {
			all.add(data)
		}
		if isArchive(is) {
			f.archives++
		}
		if startsFile {
			randomFile = h.random() && !hasHeader(is)
		} else {
			randomFile = randomFile && (h.random() || h.n < minTested)
		}
		// Data that ends with a sector is more likely a small write to an encrypted volume.
		if endsWithSector := (len(data)+1)%512 <= 1; randomFile && ends && !endsWithSector {
			f.files++
		}
		startsFile = ends

		// Only the changed bytes are tested, because some ransomware skips every other 16 bytes.
		var before, after histogram
		before.addChanged(is, was)
		after.addChanged(was, is)
		if after.random() && before.varied() && before.counts[0] < before.n/16 {
			compressed.addChanged(is, was)
		}
		f.overCompressed = f.overCompressed || after.random() && isArchive(was)
		if after.random() && before.structured() {
			f.replaced += after.n
		} else if before.random() && after.structured() {
			f.restored += after.n
		}
	}
	// Single blocks of deflate or JPEG data often pass the test, but several together do not.
	if f.random = all.n; all.n > 0 && !all.random() {
		f.replaced, f.files, f.overCompressed = 0, 0, false
	} else if compressed.n > 0 && !compressed.random() {
		f.overCompressed = true
	}
	return f
}
