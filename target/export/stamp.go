package export

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/redoubt-dr/redoubt"
)

// A stamp follows the disk's bytes at the end of each data file. Every sync of the overlay writes
// a new one, so it tells an older copy of the file from the right one.
//
//	0        8         12        20        28       32
//	+--------+---------+---------+---------+--------+
//	|RDOSTAMP| version | syncs   | LSN     | crc32c |   little endian; crc over the bytes before it
//	+--------+---------+---------+---------+--------+
type stamp struct {
	syncs uint64      // how often the overlay has been synced
	lsn   redoubt.LSN // up to where the journal was durable when the file last got writes
}

const (
	stampMagic   = "RDOSTAMP"
	stampVersion = 1
	stampSize    = 32
)

func (s stamp) encode() []byte {
	b := binary.LittleEndian.AppendUint32([]byte(stampMagic), stampVersion)
	b = binary.LittleEndian.AppendUint64(b, s.syncs)
	b = binary.LittleEndian.AppendUint64(b, uint64(s.lsn))
	return binary.LittleEndian.AppendUint32(b, redoubt.Checksum(b))
}

func parseStamp(b []byte) (stamp, error) {
	le := binary.LittleEndian
	if len(b) != stampSize || string(b[:8]) != stampMagic || redoubt.Checksum(b[:28]) != le.Uint32(b[28:]) {
		return stamp{}, fmt.Errorf("the trailer at the end of the data file is not valid: %w", redoubt.ErrCorrupt)
	}
	if v := le.Uint32(b[8:]); v != stampVersion {
		return stamp{}, fmt.Errorf("the data file's trailer has format version %d: %w", v, redoubt.ErrVersion)
	}
	return stamp{syncs: le.Uint64(b[12:]), lsn: redoubt.LSN(le.Uint64(b[20:]))}, nil
}

// readStamp returns the stamp at an offset of f. It is zero if the file has none: an older version
// wrote the file, or a crash came before the first stamp was durable.
func readStamp(f io.ReaderAt, at int64) (stamp, error) {
	var b [stampSize]byte
	if _, err := f.ReadAt(b[:], at); errors.Is(err, io.EOF) || err == nil && b == [stampSize]byte{} {
		return stamp{}, nil
	} else if err != nil {
		return stamp{}, err
	}
	return parseStamp(b[:])
}

// RecordDurable updates the stamps before the data files get new writes. An older copy of the
// journal is then recognised even if the daemon crashes before the next Sync.
func (o *Overlay) RecordDurable() error {
	err := o.data.checkStamps() // a new stamp would hide the damage
	if err == nil {
		err = o.writeStamp()
	}
	if err != nil {
		return o.latch(err)
	}
	return nil
}

func (o *Overlay) writeStamp() error {
	o.stamping.Lock()
	defer o.stamping.Unlock()
	return o.data.stamp(o.currentStamp())
}

func (o *Overlay) currentStamp() stamp {
	s := stamp{syncs: o.syncs.Load()}
	if o.ledger != nil {
		s.lsn = o.ledger.journal.Durable()
	}
	return s
}
