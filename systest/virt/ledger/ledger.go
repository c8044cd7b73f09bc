// Package ledger is a load that can be judged by the disks alone. Numbered entries go to
// the disks in turn, each when the one before is acknowledged, and none is overwritten. So
// a lost write, disks of different moments, or a mixture of two histories break the chain.
package ledger

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
)

const (
	// Size is how much of each disk the ledger takes. It begins as zeros.
	Size = 8 << 20
	// Sector is the size of an entry.
	Sector = 512
	// Ack is the line by which a writer tells N and Boot of an acknowledged entry.
	Ack = "ack %d %d\n"
)

// Entry is one write.
type Entry struct {
	N       uint64 // from 1
	Boot    uint64 // a random number for each start of the writer
	Follows uint64 // Boot of the entry before
	Closing bool   // the last one of a proper shutdown
}

// Bytes returns the entry's sector.
func (e Entry) Bytes() []byte {
	b, _ := binary.Append(nil, binary.LittleEndian, e) // its size is fixed
	return bytes.Repeat(b, Sector/len(b)+1)[:Sector]
}

// Place says where entry n lies. Neighbours are far apart, so that they land on both
// sides of a copy that is under way.
func Place(n uint64, disks int) (disk int, offset int64) {
	const stride = 6151 // odd: it meets every sector once
	return int((n - 1) % uint64(disks)), int64((n - 1) / uint64(disks) * stride * Sector % Size)
}

// Read returns the entries, or why the disks are not those of one moment.
func Read(disks ...io.ReaderAt) (entries []Entry, err error) {
	content := make([][]byte, len(disks))
	for i, d := range disks {
		content[i] = make([]byte, Size)
		if _, err := d.ReadAt(content[i], 0); err != nil {
			return nil, err
		}
	}
	var last Entry
	empty := make([]byte, Sector)
	for n := uint64(1); n <= uint64(len(disks))*Size/Sector; n++ {
		disk, offset := Place(n, len(disks))
		sector := content[disk][offset:][:Sector]
		if bytes.Equal(sector, empty) {
			continue
		}
		var e Entry
		switch _, err := binary.Decode(sector, binary.LittleEndian, &e); {
		case err != nil || e.N != n || !bytes.Equal(sector, e.Bytes()):
			return nil, fmt.Errorf("entry %d is damaged", n)
		case last.N != n-1:
			return nil, fmt.Errorf("entry %d is missing, and %d is there", last.N+1, n)
		case last.Boot != e.Follows:
			return nil, fmt.Errorf("entry %d is of another history", n)
		}
		last, entries = e, append(entries, e)
	}
	return entries, nil
}
