package spool

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

// A file, as in docs/internals/formats/spool.md:
//
//	| preface | mark | zeros | run | record | record | …
//	0         12             512
const (
	files = vfs.Numbered(".spool")

	frameMark   = 1
	frameRun    = 2
	frameRecord = 3

	markAt = wire.PrefaceLen
	runAt  = redoubt.SectorSize

	recordHead = 5 * 8
)

// Bounds in bytes.
const (
	MaxWarrant = 2 << 20
	MaxRecord  = 33 << 20 // encoded
)

func tag() wire.Tag { return wire.Tag{'S', 'P', 'O', 'L'} }

// Run is one building of a group's journal into deltas.
type Run struct {
	Number  uint64
	Warrant []byte
}

// Record is a sealed delta. The spool does not look into Seal and Delta.
type Record struct {
	First, Last         redoubt.LSN
	FirstTime, LastTime int64 // Unix ns
	Seal, Delta         []byte
}

// Size returns the bytes that the record takes in a file.
func (r Record) Size() int64 {
	return int64(wire.HeaderLen + recordHead + len(r.Seal) + len(r.Delta))
}

func (r Record) write(w io.Writer) error {
	head := pack(uint64(r.First), uint64(r.Last), uint64(r.FirstTime), uint64(r.LastTime), uint64(len(r.Seal)))
	return wire.WriteFrame(w, frameRecord, head, r.Seal, r.Delta)
}

func readRecord(f io.ReaderAt, off, end int64) (Record, error) {
	n, rest, err := readFrame(f, off, end, frameRecord, 5)
	if err != nil {
		return Record{}, err
	}
	if n[1] < n[0] || n[4] > uint64(len(rest)) {
		return Record{}, wire.BadFrame("malformed spool record (LSNs %d to %d, signature of %d bytes)", n[0], n[1], n[4])
	}
	return Record{redoubt.LSN(n[0]), redoubt.LSN(n[1]), int64(n[2]), int64(n[3]), rest[:n[4]], rest[n[4]:]}, nil
}

// place is a boundary between the records of a file.
type place struct {
	off  int64
	last redoubt.LSN // of the record before it
	time int64       // of that LSN
}

func (p place) behind(r Record) place { return place{p.off + r.Size(), r.Last, r.LastTime} }

// writeMark notes that the file is durable up to p.
func writeMark(w io.Writer, p place) error {
	return wire.WriteFrame(w, frameMark, pack(uint64(p.off), uint64(p.last), uint64(p.time)))
}

func readMark(f io.ReaderAt) (place, error) {
	n, _, err := readFrame(f, markAt, runAt, frameMark, 3)
	if err != nil {
		return place{}, err
	}
	return place{int64(n[0]), redoubt.LSN(n[1]), int64(n[2])}, nil
}

// start returns where the records of a file of this run begin.
func (r Run) start(first redoubt.LSN) place {
	return place{off: int64(runAt + wire.HeaderLen + 2*8 + len(r.Warrant)), last: first - 1}
}

// head returns a file without records.
func (r Run) head(first redoubt.LSN) []byte {
	var b bytes.Buffer // which never fails
	_ = wire.WritePreface(&b, tag())
	_ = writeMark(&b, r.start(first))
	b.Write(make([]byte, runAt-b.Len()))
	_ = wire.WriteFrame(&b, frameRun, pack(r.Number, uint64(first)), r.Warrant)
	return b.Bytes()
}

func readRun(f io.ReaderAt, size int64) (Run, place, error) {
	if size < runAt {
		return Run{}, place{}, wire.BadFrame("the spool file is too short (%d bytes)", size)
	}
	if err := wire.ReadPreface(io.NewSectionReader(f, 0, markAt), tag()); err != nil {
		return Run{}, place{}, vfs.Lost(err)
	}
	n, warrant, err := readFrame(f, runAt, size, frameRun, 2)
	if err != nil {
		return Run{}, place{}, err
	}
	run := Run{n[0], warrant}
	return run, run.start(redoubt.LSN(n[1])), nil
}

func pack(numbers ...uint64) (b []byte) {
	for _, n := range numbers {
		b = binary.LittleEndian.AppendUint64(b, n)
	}
	return b
}

// readFrame reads a frame whose body begins with count numbers.
func readFrame(f io.ReaderAt, off, end int64, want uint8, count int) (numbers []uint64, rest []byte, err error) {
	in := wire.Reader{R: io.NewSectionReader(f, off, end-off), Max: int(min(MaxRecord, end-off))}
	typ, rest, err := in.Next()
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return nil, nil, wire.BadFrame("the spool file is truncated")
	case err != nil:
		return nil, nil, vfs.Lost(err)
	case typ != want || len(rest) < 8*count:
		return nil, nil, wire.BadFrame("unexpected spool record of type %d with %d bytes", typ, len(rest))
	}
	for range count {
		numbers, rest = append(numbers, binary.LittleEndian.Uint64(rest)), rest[8:]
	}
	return numbers, rest, nil
}

// walk passes the records from at to the offset end, until visit returns false. It returns the
// place before the record at which it stopped.
func walk(f io.ReaderAt, at place, end int64, visit func(Record) bool) (place, error) {
	for at.off < end {
		r, err := readRecord(f, at.off, end)
		if err == nil && r.First != at.last+1 {
			err = wire.BadFrame("the spool file's records are out of sequence: LSN %d follows LSN %d", r.First, at.last)
		}
		if err != nil || !visit(r) {
			return at, err
		}
		at = at.behind(r)
	}
	return at, nil
}

// skip passes the records up to after by their heads alone. If one of these is damaged, no record
// that continues it is found where it points.
func skip(f io.ReaderAt, at place, end int64, after redoubt.LSN) (_ place, nextTime int64) {
	var head [wire.HeaderLen + 3*8]byte
	for le := binary.LittleEndian; ; {
		_, err := f.ReadAt(head[:], at.off)
		next := place{off: at.off + wire.HeaderLen + int64(le.Uint32(head[:])), last: redoubt.LSN(le.Uint64(head[wire.HeaderLen+8:]))}
		if err != nil || next.off >= end || next.last > after || next.last <= at.last {
			return at, int64(le.Uint64(head[wire.HeaderLen+16:]))
		}
		at = next
	}
}
