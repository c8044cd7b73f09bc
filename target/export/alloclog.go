package export

import (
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
// The next batch is written only after the sync of the one before. So a bad
// batch at the end was never acknowledged and is cut off, and a bad batch with
// a good one behind it is damage, and is reported.
const (
	allocMagic   = "RDOVERLY"
	allocVersion = 1
	allocHeader  = 16
	batchMagic   = "RDOB"
	batchHeader  = 20
	batchRun     = 16
	// allocMaxBlock bounds what a run may claim: the largest disk.
	allocMaxBlock = redoubt.MaxDiskSize / overlayBlock
)

type allocLog struct {
	f   *os.File
	end int64
	tag uint64 // makes the batches of any other log invalid; 0 in the allocation log
}

// openAllocLog opens a log whose first synced bytes are known to have been durable.
func openAllocLog(path string, create bool, synced int64, tag uint64) (*allocLog, []blockRun, error) {
	flags := os.O_RDWR
	if create {
		flags |= os.O_CREATE
	}
	f, err := os.OpenFile(path, flags, 0o600)
	if err != nil {
		return nil, nil, asDamage(path, err)
	}
	b, err := io.ReadAll(f)
	if err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	if len(b) < allocHeader && create { // new, or a crash while it was made: it holds nothing yet
		l := &allocLog{f: f, end: allocHeader, tag: tag}
		if err := l.begin(path); err != nil {
			return nil, nil, errors.Join(err, f.Close())
		}
		return l, nil, nil
	}
	own, end, err := parseAllocLog(b, tag)
	if err == nil && end < synced {
		err = damaged(path, "the allocation log ends at byte %d instead of %d, so it is truncated or an older copy", end, synced)
	}
	if err != nil {
		return nil, nil, errors.Join(asDamage(path, err), f.Close())
	}
	if err := errors.Join(f.Truncate(end), f.Sync()); err != nil { // the journal will record this end as durable
		return nil, nil, errors.Join(err, f.Close())
	}
	return &allocLog{f: f, end: end, tag: tag}, own, nil
}

func (l *allocLog) begin(path string) error {
	h := make([]byte, 0, allocHeader)
	h = append(h, allocMagic...)
	h = binary.LittleEndian.AppendUint32(h, allocVersion)
	h = binary.LittleEndian.AppendUint32(h, redoubt.Checksum(h))
	if _, err := l.f.WriteAt(h, 0); err != nil {
		return err
	}
	if err := l.f.Sync(); err != nil {
		return err
	}
	return vfs.OS.SyncDir(filepath.Dir(path))
}

// parseAllocLog reads a log and returns where its last whole batch ends.
func parseAllocLog(b []byte, tag uint64) (own []blockRun, end int64, err error) {
	if len(b) < allocHeader || string(b[:8]) != allocMagic || redoubt.Checksum(b[:12]) != binary.LittleEndian.Uint32(b[12:]) {
		return nil, 0, fmt.Errorf("%w: the file does not start with a valid allocation log header", redoubt.ErrCorrupt)
	}
	if v := binary.LittleEndian.Uint32(b[8:]); v > allocVersion {
		return nil, 0, fmt.Errorf("%w: the allocation log has format version %d", redoubt.ErrVersion, v)
	}
	at := allocHeader
	for {
		runs, n := parseBatch(b, at, tag)
		if n == 0 {
			break
		}
		own, at = append(own, runs...), at+n
	}
	for i := at + 1; i+batchHeader <= len(b); i++ {
		if _, n := parseBatch(b, i, tag); n > 0 {
			return nil, 0, fmt.Errorf("%w: the allocation log has a damaged record at byte %d", redoubt.ErrCorrupt, at)
		}
	}
	return own, int64(at), nil
}

// parseBatch returns the runs of the batch at b[at:] and its length, which is 0 if
// there is no whole batch.
func parseBatch(b []byte, at int, tag uint64) (runs []blockRun, length int) {
	if len(b)-at < batchHeader || string(b[at:at+4]) != batchMagic {
		return nil, 0
	}
	h := b[at:]
	n := int(binary.LittleEndian.Uint32(h[4:]))
	if n > (len(h)-batchHeader)/batchRun || binary.LittleEndian.Uint64(h[8:]) != uint64(at)+tag {
		return nil, 0
	}
	body := h[batchHeader : batchHeader+n*batchRun]
	if redoubt.ChecksumUpdate(redoubt.Checksum(h[:16]), body) != binary.LittleEndian.Uint32(h[16:]) {
		return nil, 0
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

// append makes the blocks durable in the log. It changes the slice.
func (l *allocLog) append(runs []blockRun) error {
	if len(runs) == 0 {
		return nil
	}
	b := make([]byte, batchHeader)
	for _, r := range mergeRuns(runs) {
		b = binary.LittleEndian.AppendUint64(b, r.first)
		b = binary.LittleEndian.AppendUint64(b, r.end-r.first)
	}
	copy(b, batchMagic)
	binary.LittleEndian.PutUint32(b[4:], uint32((len(b)-batchHeader)/batchRun))
	binary.LittleEndian.PutUint64(b[8:], uint64(l.end)+l.tag)
	binary.LittleEndian.PutUint32(b[16:], redoubt.ChecksumUpdate(redoubt.Checksum(b[:16]), b[batchHeader:]))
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
