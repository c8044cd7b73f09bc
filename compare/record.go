package compare

import (
	"encoding/json"

	"github.com/redoubt-dr/redoubt"
)

// Record says what a comparison found. Times are Unix nanoseconds.
type Record struct {
	At       redoubt.Position `json:"at"`
	Root     Sum              `json:"root"` // of the point At; zero if the disks were compared in parts
	Started  int64            `json:"started"`
	Finished int64            `json:"finished"`
	// Compared is false if nothing was compared, and only the root computed.
	Compared bool `json:"compared"`
	// Of blocks of LeafSize bytes, holes included: all of them; those that were
	// written to just then and so put off to a later pass; of these the ones that
	// were written to each time that they were looked at; and those that differ.
	Blocks    uint64 `json:"blocks"`
	Moved     uint64 `json:"moved"`
	Unsettled uint64 `json:"unsettled"`
	Differing uint64 `json:"differing"`
	Passes    uint32 `json:"passes"`
	// Of the blocks that differ: those in chunks that have changed at the client, and at the
	// server, since both sides last agreed on them. For the rest it is not known.
	ChangedLocally  uint64 `json:"changed_locally,omitempty"`
	ChangedRemotely uint64 `json:"changed_remotely,omitempty"`
	// Extents lists what differs, merged, at most MaxExtents of it.
	Extents   []DiskExtent `json:"extents,omitempty"`
	HashBytes uint64       `json:"hash_bytes"` // that came over the link
	ReadBytes uint64       `json:"read_bytes"` // that were read here
}

// MaxExtents bounds the list of a Record.
const MaxExtents = 1000

// DiskExtent is a range of a disk.
type DiskExtent struct {
	Disk   redoubt.DiskID `json:"disk"`
	Extent redoubt.Extent `json:"extent"`
}

// differ adds one block to the list, which is in order.
func (r *Record) differ(d redoubt.DiskID, e redoubt.Extent) {
	r.Differing++
	r.Extents = AppendExtent(r.Extents, DiskExtent{d, e}, MaxExtents)
}

// AppendExtent adds x to a list, or extends the last element if x follows it. It adds no element
// to a list that already has limit elements.
func AppendExtent(list []DiskExtent, x DiskExtent, limit int) []DiskExtent {
	if n := len(list); n > 0 && list[n-1].Disk == x.Disk && list[n-1].Extent.End() == x.Extent.Off {
		list[n-1].Extent.Len += x.Extent.Len
	} else if n < limit {
		list = append(list, x)
	}
	return list
}

// encode returns the JSON form in at most limit bytes, without the last extents
// if it must: a thousand of high disk numbers and offsets are longer than a question.
func (r Record) encode(limit int) ([]byte, error) {
	for {
		b, err := json.Marshal(r)
		if err != nil || len(b) <= limit || len(r.Extents) == 0 {
			return b, err
		}
		r.Extents = r.Extents[:len(r.Extents)*limit/len(b)]
	}
}
