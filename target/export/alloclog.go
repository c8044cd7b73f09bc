package export

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"golang.org/x/sys/unix"
)

// The allocation log says which blocks of an overlay's data file are its own.
// It is a header and then batches, each appended and synced by Overlay.Sync:
//
//	header  0        8         12        16
//	        +--------+---------+---------+
//	        |RDOVERLY| version | crc32c  |   little endian; crc over the bytes before it
//	        +--------+---------+---------+
//	batch   0        4         8         16        20
//	        +--------+---------+---------+---------+------------------------+
//	        | "RDOB" | runs n  | offset  | crc32c  | n x (first u64, n u64) |
//	        +--------+---------+---------+---------+------------------------+
//	        offset: of the batch in the file, plus the log's tag; crc over batch without the crc field
//
// A log that replaces another one (release.go) has version 2, and a longer header:
//
//	header  16        24        32       36
//	        +---------+---------+--------+
//	        | number  | LSN     | crc32c |   crc over the 32 bytes before it
//	        +---------+---------+--------+
//
// It may also have batches "RDOM", for a page of a blockMap that has many runs. Their n is 129, and
// they hold the page's first block (u64), 8 bytes of zeros, and a bit for each block.
//
// The next batch is written only after the sync of the one before. So a bad
// batch at the end was never acknowledged and is cut off, and a bad batch with
// a good one behind it is damage, and is reported.
const (
	allocMagic   = "RDOVERLY"
	allocVersion = 1
	allocHeader  = 16
	laterVersion = 2
	laterHeader  = 36
	batchMagic   = "RDOB"
	bitmapMagic  = "RDOM"
	bitmapRuns   = 1 + pageBlocks/8/batchRun
	batchHeader  = 20
	batchRun     = 16
	// allocMaxBlock bounds what a run may claim: the largest disk.
	allocMaxBlock = redoubt.MaxDiskSize / overlayBlock
)

// logOrigin describes a log that has replaced another one. It is zero for an overlay's first log.
type logOrigin struct {
	number uint64      // counts the replacements
	base   redoubt.LSN // the base must have the writes up to this one
}

type allocLog struct {
	logOrigin
	f   *os.File
	end int64
	tag uint64 // makes the batches of any other log invalid; 0 in the allocation log
}

// openAllocLog opens a log that is known to have been durable as far as synced says, and passes its runs to add.
func openAllocLog(path string, create bool, synced progress, tag uint64, add func(blockRun)) (*allocLog, error) {
	flags := os.O_RDWR
	if create {
		flags |= os.O_CREATE
	}
	f, err := os.OpenFile(path, flags, 0o600)
	if err != nil {
		return nil, asDamage(path, err)
	}
	b, err := io.ReadAll(f)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	if len(b) < allocHeader && create { // new, or a crash while it was made: it holds nothing yet
		l := &allocLog{f: f, end: allocHeader, tag: tag}
		if err := l.begin(path); err != nil {
			return nil, errors.Join(err, f.Close())
		}
		return l, nil
	}
	end, err := parseAllocLog(b, tag, add)
	origin, _ := parseOrigin(b)
	switch {
	case err != nil:
	case origin.number < synced.logNumber:
		err = damaged(path, "the allocation log is an older copy")
	case origin.number == synced.logNumber && end < synced.logEnd:
		err = damaged(path, "the allocation log ends at byte %d instead of %d, so it is truncated or an older copy", end, synced.logEnd)
	}
	if err != nil {
		return nil, errors.Join(asDamage(path, err), f.Close())
	}
	if err := errors.Join(f.Truncate(end), f.Sync()); err != nil { // the journal will record this end as durable
		return nil, errors.Join(err, f.Close())
	}
	return &allocLog{logOrigin: origin, f: f, end: end, tag: tag}, nil
}

func (o logOrigin) header() []byte {
	le := binary.LittleEndian
	sealed := func(h []byte) []byte { return le.AppendUint32(h, redoubt.Checksum(h)) }
	if o.number == 0 {
		return sealed(le.AppendUint32([]byte(allocMagic), allocVersion))
	}
	h := sealed(le.AppendUint32([]byte(allocMagic), laterVersion))
	return sealed(le.AppendUint64(le.AppendUint64(h, o.number), uint64(o.base)))
}

// parseOrigin returns what the header of a log says, and whether that is valid.
func parseOrigin(b []byte) (o logOrigin, ok bool) {
	if len(b) >= laterHeader && binary.LittleEndian.Uint32(b[8:]) == laterVersion {
		o = logOrigin{binary.LittleEndian.Uint64(b[16:]), redoubt.LSN(binary.LittleEndian.Uint64(b[24:]))}
	}
	return o, bytes.HasPrefix(b, o.header())
}

// replace writes a log with the content b, which begins with the header of the next number, and has it
// take the place of l. If the error is vfs.NeedsSpace, l is still in use.
func (l *allocLog) replace(b []byte) (_ *allocLog, err error) {
	path := l.f.Name()
	if err := vfs.WriteAtomic(vfs.OS, path, b); err != nil {
		if !vfs.Detached(l.f, path) {
			_ = os.Remove(path + ".new") // It only takes space.
			err = vfs.NeedsSpace{Err: err}
		}
		return nil, err
	}
	next := &allocLog{end: int64(len(b))}
	next.logOrigin, _ = parseOrigin(b)
	next.f, err = os.OpenFile(path, os.O_RDWR, 0)
	return next, err
}

func (l *allocLog) begin(path string) error {
	if _, err := l.f.WriteAt(l.header(), 0); err != nil {
		return err
	}
	if err := l.f.Sync(); err != nil {
		return err
	}
	return vfs.OS.SyncDir(filepath.Dir(path))
}

// parseAllocLog passes the runs of a log to add, and returns where its last whole batch ends.
func parseAllocLog(b []byte, tag uint64, add func(blockRun)) (end int64, err error) {
	if len(b) < allocHeader || string(b[:8]) != allocMagic || redoubt.Checksum(b[:12]) != binary.LittleEndian.Uint32(b[12:]) {
		return 0, fmt.Errorf("%w: the file does not start with a valid allocation log header", redoubt.ErrCorrupt)
	}
	if v := binary.LittleEndian.Uint32(b[8:]); v > laterVersion {
		return 0, fmt.Errorf("%w: the allocation log has format version %d", redoubt.ErrVersion, v)
	}
	origin, ok := parseOrigin(b)
	if !ok {
		return 0, fmt.Errorf("%w: the allocation log's header is damaged", redoubt.ErrCorrupt)
	}
	at := len(origin.header())
	for {
		runs, n := parseBatch(b, at, tag)
		if n == 0 {
			break
		}
		for _, r := range runs {
			add(r)
		}
		at += n
	}
	for i := at + 1; i+batchHeader <= len(b); i++ {
		if _, n := parseBatch(b, i, tag); n > 0 {
			return 0, fmt.Errorf("%w: the allocation log has a damaged record at byte %d", redoubt.ErrCorrupt, at)
		}
	}
	return int64(at), nil
}

// parseBatch returns the runs of the batch at b[at:] and its length, which is 0 if
// there is no whole batch.
func parseBatch(b []byte, at int, tag uint64) (runs []blockRun, length int) {
	h := b[at:]
	bitmap := bytes.HasPrefix(h, []byte(bitmapMagic))
	if len(h) < batchHeader || !bitmap && !bytes.HasPrefix(h, []byte(batchMagic)) {
		return nil, 0
	}
	n := int(binary.LittleEndian.Uint32(h[4:]))
	if n > (len(h)-batchHeader)/batchRun || binary.LittleEndian.Uint64(h[8:]) != uint64(at)+tag {
		return nil, 0
	}
	body := h[batchHeader : batchHeader+n*batchRun]
	if redoubt.ChecksumUpdate(redoubt.Checksum(h[:16]), body) != binary.LittleEndian.Uint32(h[16:]) {
		return nil, 0
	}
	if bitmap {
		if n != bitmapRuns || binary.LittleEndian.Uint64(body) > allocMaxBlock-pageBlocks {
			return nil, 0
		}
		return runsOfBitmap(binary.LittleEndian.Uint64(body), body[batchRun:]), batchHeader + len(body)
	}
	for r := body; len(r) > 0; r = r[batchRun:] {
		first, count := binary.LittleEndian.Uint64(r), binary.LittleEndian.Uint64(r[8:])
		if first > allocMaxBlock || count > allocMaxBlock-first {
			return nil, 0
		}
		runs = append(runs, blockRun{first, first + count})
	}
	return runs, batchHeader + len(body)
}

func runsOfBitmap(first uint64, bitmap []byte) (runs []blockRun) {
	for i := range uint64(8 * len(bitmap)) {
		switch last := len(runs) - 1; {
		case bitmap[i/8]&(1<<(i%8)) == 0:
		case last >= 0 && runs[last].end == first+i:
			runs[last].end++
		default:
			runs = append(runs, blockRun{first + i, first + i + 1})
		}
	}
	return runs
}

func appendLogBatch(b []byte, magic string, offset uint64, body []byte) []byte {
	le, start := binary.LittleEndian, len(b)
	b = le.AppendUint64(le.AppendUint32(append(b, magic...), uint32(len(body)/batchRun)), offset)
	return append(le.AppendUint32(b, redoubt.ChecksumUpdate(redoubt.Checksum(b[start:]), body)), body...)
}

func appendRuns(b []byte, offset uint64, runs []blockRun) []byte {
	body := make([]byte, 0, len(runs)*batchRun)
	for _, r := range runs {
		body = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(body, r.first), r.end-r.first)
	}
	return appendLogBatch(b, batchMagic, offset, body)
}

// appendPage appends to a log the runs of the page that begins at a block, in the shorter of the two forms.
func appendPage(log []byte, first uint64, runs []blockRun) []byte {
	switch {
	case len(runs) == 0:
		return log
	case len(runs) < bitmapRuns:
		return appendRuns(log, uint64(len(log)), runs)
	}
	body := make([]byte, bitmapRuns*batchRun)
	binary.LittleEndian.PutUint64(body, first)
	for _, r := range runs {
		for i := r.first - first; i < r.end-first; i++ {
			body[batchRun+i/8] |= 1 << (i % 8)
		}
	}
	return appendLogBatch(log, bitmapMagic, uint64(len(log)), body)
}

// append makes the blocks durable in the log. It changes the slice.
func (l *allocLog) append(runs []blockRun) error {
	if len(runs) == 0 {
		return nil
	}
	b := appendRuns(nil, uint64(l.end)+l.tag, mergeRuns(runs))
	if _, err := l.f.WriteAt(b, l.end); err != nil {
		return vfs.WriteError(l.f, err) // the next batch overwrites what was written
	}
	if err := unix.Fdatasync(int(l.f.Fd())); err != nil {
		return err
	}
	l.end += int64(len(b))
	return nil
}

// clear empties the log. The next append makes that durable.
func (l *allocLog) clear() error {
	l.end = allocHeader
	return l.f.Truncate(allocHeader)
}

func (l *allocLog) close() error { return l.f.Close() }
