package export

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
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
// And it may have batches "RDOS", for skipped blocks (skip.go), which are the base's again. Their
// first run is an LSN that the base must have (u64), and 8 bytes of zeros.
//
// Versions 3 and 4 are versions 1 and 2 with batches "RDOP", for partial blocks (sectors.go). Each run
// is a block (u64) and a bit for each of its missing sectors (u64). The header is overwritten with
// that version before the first such batch, so that older programs refuse the log.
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
	partialStep  = 2 // is added to the version
	batchMagic   = "RDOB"
	bitmapMagic  = "RDOM"
	skipMagic    = "RDOS"
	partialMagic = "RDOP"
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

// logBatch is written blocks or, if base is not 0, skipped ones. Or it is only partial blocks.
type logBatch struct {
	runs    []blockRun
	base    redoubt.LSN // the base must have the writes up to this one
	partial []partialBlock
}

func (b *logBatch) add(base redoubt.LSN, runs ...blockRun) {
	b.runs, b.base = append(b.runs, runs...), max(b.base, base)
}

type allocLog struct {
	logOrigin
	f   vfs.File
	end int64
	tag uint64 // makes the batches of any other log invalid; 0 in the allocation log

	allowsPartial bool // the header is known to have such a version
}

// openAllocLog opens a log that is known to have been durable as far as synced says, and passes its batches to add.
func openAllocLog(fsys vfs.FS, path string, create bool, synced progress, tag uint64, add func(logBatch)) (*allocLog, error) {
	flags := os.O_RDWR
	if create {
		flags |= os.O_CREATE
	}
	f, err := fsys.OpenFile(path, flags, 0o600)
	if err != nil {
		return nil, asDamage(path, err)
	}
	b, err := io.ReadAll(io.NewSectionReader(f, 0, math.MaxInt64))
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	if len(b) < allocHeader && create { // new, or a crash while it was made: it holds nothing yet
		l := &allocLog{f: f, end: allocHeader, tag: tag}
		if err := l.begin(fsys, path); err != nil {
			return nil, errors.Join(err, f.Close())
		}
		return l, nil
	}
	origin, _ := parseOrigin(b)
	end, err := parseAllocLog(b, tag, func(batch logBatch) {
		origin.base = max(origin.base, batch.base)
		add(batch)
	})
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

func (o logOrigin) header() []byte { return o.headerPlus(0) }

// headerPlus returns the header with a version that is higher by step.
func (o logOrigin) headerPlus(step uint32) []byte {
	le := binary.LittleEndian
	sealed := func(h []byte) []byte { return le.AppendUint32(h, redoubt.Checksum(h)) }
	if o.number == 0 {
		return sealed(le.AppendUint32([]byte(allocMagic), allocVersion+step))
	}
	h := sealed(le.AppendUint32([]byte(allocMagic), laterVersion+step))
	return sealed(le.AppendUint64(le.AppendUint64(h, o.number), uint64(o.base)))
}

// parseOrigin returns what the header of a log says, and whether that is valid.
func parseOrigin(b []byte) (o logOrigin, ok bool) {
	if len(b) >= laterHeader && binary.LittleEndian.Uint32(b[8:])%partialStep == 0 {
		o = logOrigin{binary.LittleEndian.Uint64(b[16:]), redoubt.LSN(binary.LittleEndian.Uint64(b[24:]))}
	}
	return o, bytes.HasPrefix(b, o.header()) || bytes.HasPrefix(b, o.headerPlus(partialStep))
}

// replace writes a log with the content b, which begins with the header of the next number, and has it
// take the place of l. If the error is vfs.NeedsSpace, l is still in use.
func (l *allocLog) replace(fsys vfs.FS, b []byte) (_ *allocLog, err error) {
	path := l.f.Name()
	if err := vfs.WriteAtomic(fsys, path, b); err != nil {
		if !vfs.Detached(l.f, path) {
			_ = fsys.Remove(path + ".new") // It only takes space.
			err = vfs.NeedsSpace{Err: err}
		}
		return nil, err
	}
	next := &allocLog{end: int64(len(b))}
	next.logOrigin, _ = parseOrigin(b)
	next.f, err = fsys.OpenFile(path, os.O_RDWR, 0)
	return next, err
}

func (l *allocLog) begin(fsys vfs.FS, path string) error {
	if _, err := l.f.WriteAt(l.header(), 0); err != nil {
		return err
	}
	if err := l.f.Sync(); err != nil {
		return err
	}
	return fsys.SyncDir(filepath.Dir(path))
}

// parseAllocLog passes the batches of a log to add, and returns where its last whole batch ends.
func parseAllocLog(b []byte, tag uint64, add func(logBatch)) (end int64, err error) {
	if len(b) < allocHeader || string(b[:8]) != allocMagic || redoubt.Checksum(b[:12]) != binary.LittleEndian.Uint32(b[12:]) {
		return 0, fmt.Errorf("%w: the file does not start with a valid allocation log header", redoubt.ErrCorrupt)
	}
	if v := binary.LittleEndian.Uint32(b[8:]); v > laterVersion+partialStep {
		return 0, fmt.Errorf("%w: the allocation log has format version %d", redoubt.ErrVersion, v)
	}
	origin, ok := parseOrigin(b)
	if !ok {
		return 0, fmt.Errorf("%w: the allocation log's header is damaged", redoubt.ErrCorrupt)
	}
	at := len(origin.header())
	for {
		batch, n := parseBatch(b, at, tag)
		if n == 0 {
			break
		}
		add(batch)
		at += n
	}
	for i := at + 1; i+batchHeader <= len(b); i++ {
		if _, n := parseBatch(b, i, tag); n > 0 {
			return 0, fmt.Errorf("%w: the allocation log has a damaged record at byte %d", redoubt.ErrCorrupt, at)
		}
	}
	return int64(at), nil
}

// parseBatch returns the batch at b[at:] and its length, which is 0 if there is no whole batch.
func parseBatch(b []byte, at int, tag uint64) (batch logBatch, length int) {
	le, h := binary.LittleEndian, b[at:]
	if len(h) < batchHeader {
		return logBatch{}, 0
	}
	n := int(le.Uint32(h[4:]))
	if n > (len(h)-batchHeader)/batchRun || le.Uint64(h[8:]) != uint64(at)+tag {
		return logBatch{}, 0
	}
	length = batchHeader + n*batchRun
	body := h[batchHeader:length]
	if redoubt.ChecksumUpdate(redoubt.Checksum(h[:16]), body) != le.Uint32(h[16:]) {
		return logBatch{}, 0
	}
	switch magic := string(h[:4]); {
	case magic == bitmapMagic && n == bitmapRuns && le.Uint64(body) <= allocMaxBlock-pageBlocks:
		return logBatch{runs: runsOfBitmap(le.Uint64(body), body[batchRun:])}, length
	case magic == skipMagic && n > 0 && le.Uint64(body) > 0:
		batch.base, body = redoubt.LSN(le.Uint64(body)), body[batchRun:]
	case magic == partialMagic:
		for ; len(body) > 0; body = body[batchRun:] {
			block, missing := le.Uint64(body), le.Uint64(body[8:])
			if block >= allocMaxBlock || missing == 0 || missing >= 1<<blockSectors {
				return logBatch{}, 0
			}
			batch.partial = append(batch.partial, partialBlock{block, sectors(missing)})
		}
	case magic != batchMagic:
		return logBatch{}, 0
	}
	for ; len(body) > 0; body = body[batchRun:] {
		first, count := le.Uint64(body), le.Uint64(body[8:])
		if first > allocMaxBlock || count > allocMaxBlock-first {
			return logBatch{}, 0
		}
		batch.runs = append(batch.runs, blockRun{first, first + count})
	}
	return batch, length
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

func (b logBatch) appendTo(log []byte, offset uint64) []byte {
	le, magic := binary.LittleEndian, batchMagic
	body := make([]byte, 0, (1+len(b.runs))*batchRun)
	if b.base != 0 {
		magic, body = skipMagic, le.AppendUint64(le.AppendUint64(body, uint64(b.base)), 0)
	}
	for _, p := range b.partial {
		magic, body = partialMagic, le.AppendUint64(le.AppendUint64(body, p.block), uint64(p.missing))
	}
	for _, r := range b.runs {
		body = le.AppendUint64(le.AppendUint64(body, r.first), r.end-r.first)
	}
	return appendLogBatch(log, magic, offset, body)
}

// appendPage appends to a log the runs of the page that begins at a block, in the shorter of the two forms.
func appendPage(log []byte, first uint64, runs []blockRun) []byte {
	switch {
	case len(runs) == 0:
		return log
	case len(runs) < bitmapRuns:
		return logBatch{runs: runs}.appendTo(log, uint64(len(log)))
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
	return l.appendBatch(logBatch{runs: mergeRuns(runs)})
}

// appendPartial makes partial blocks durable in the log.
func (l *allocLog) appendPartial(blocks []partialBlock) error {
	if len(blocks) > 0 && !l.allowsPartial {
		if _, err := l.f.WriteAt(l.headerPlus(partialStep), 0); err != nil {
			return vfs.WriteError(l.f, err)
		}
		if err := l.f.Sync(); err != nil {
			return err
		}
		l.allowsPartial = true
	}
	return l.appendBatch(logBatch{partial: blocks})
}

// withPartial adds partial blocks to the content of a new log.
func withPartial(log []byte, blocks []partialBlock) []byte {
	if len(blocks) == 0 {
		return log
	}
	origin, _ := parseOrigin(log)
	copy(log, origin.headerPlus(partialStep))
	return logBatch{partial: blocks}.appendTo(log, uint64(len(log)))
}

func (l *allocLog) appendBatch(batch logBatch) error {
	if len(batch.runs)+len(batch.partial) == 0 {
		return nil
	}
	b := batch.appendTo(nil, uint64(l.end)+l.tag)
	if _, err := l.f.WriteAt(b, l.end); err != nil {
		return vfs.WriteError(l.f, err) // the next batch overwrites what was written
	}
	if err := l.f.Sync(); err != nil {
		return err
	}
	l.end, l.base = l.end+int64(len(b)), max(l.base, batch.base)
	return nil
}

// clear empties the log. The next append makes that durable.
func (l *allocLog) clear() error {
	l.end = allocHeader
	return l.f.Truncate(allocHeader)
}

func (l *allocLog) close() error { return l.f.Close() }
