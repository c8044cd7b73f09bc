package ship

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/journal"
)

// How a history is identified
//
// An epoch and an LSN do not identify a history. A host, a production folder or a whole
// secondary site that is restored from a copy uses the same numbers again for other writes.
// A history is identified by the fingerprint of its last record instead, and there is one rule
// for every receiver (the store, a delivery from a relay, a replica):
//
//	A receiver's history is continued only by a sender that has the same last record.
//	Otherwise the disks are compared.
//
// Invariants:
//
//  1. A record is shipped only after it is durable, and never changes. It has the time of its
//     writer's clock in nanoseconds, so two histories that have parted have no record in common
//     after that point.
//  2. Within one connection, or one run through a relay, deltas come from one process in order.
//     Histories can therefore be mixed only where a connection or a run takes over from another.
//  3. The rule is checked at each of these places. On a connection the Welcome has the receiver's
//     last fingerprint; a sender that has another record ships nothing, and says so in its next
//     Hello (DiffersAt). A relay delivers without the sender, so each sealed delta carries the
//     fingerprint of the record before it, and the receiver checks that.
//  4. By induction, as for Raft's log matching property, two sides with the same last record
//     have the same records before it.
//  5. An unknown fingerprint is never a mismatch: older versions send none, and a journal forgets
//     records that it has given up. The checks in target/identity.go and the comparison of
//     content cover these cases.
//
// Both sides derive fingerprints from what they store anyway. See DESIGN.md for why they are
// not accumulated into a running hash.

// Fingerprint identifies one record of a history. The zero value is unknown.
type Fingerprint struct {
	LSN redoubt.LSN `json:"lsn"`
	// Time is when the record was written, in Unix nanoseconds; 0 if the two sides may have
	// different times for the same record.
	Time int64 `json:"time,omitempty"`
	// Sum is a checksum of the disk, extent and data of a write. It is 0 for a write of zeros
	// and for all other kinds of records, because these are not shipped as they were journaled.
	Sum uint32 `json:"sum,omitempty"`
}

// Contradicts reports whether f and g are known to be different records with the same LSN.
func (f Fingerprint) Contradicts(g Fingerprint) bool {
	if f.LSN == 0 || f.LSN != g.LSN {
		return false
	}
	bothTimed := f.Time != 0 && g.Time != 0
	return f.Sum != g.Sum || bothTimed && f.Time != g.Time
}

// ErrDiverged is the cause of an error about two sides that have different writes under the same LSN.
var ErrDiverged = fmt.Errorf("the two sites have different write histories: %w", redoubt.ErrGap)

func fingerprintOf(w *redoubt.Write) Fingerprint {
	f := Fingerprint{LSN: w.LSN, Time: w.Time}
	if w.Kind == redoubt.KindWrite && w.CRC != checksumOfZeros(w.Extent.Len) {
		f.Sum = max(1, redoubt.Checksum(encodeNumbers(uint64(w.Disk), w.Extent.Off, w.Extent.Len, uint64(w.CRC))))
	}
	return f
}

var zeroPage [4096]byte // only read

func checksumOfZeros(n uint64) (sum uint32) {
	for ; n > 0; n -= min(n, uint64(len(zeroPage))) {
		sum = redoubt.ChecksumUpdate(sum, zeroPage[:min(n, uint64(len(zeroPage)))])
	}
	return sum
}

// JournalFingerprint returns the fingerprint of a journal's record, or the zero value if the
// journal does not have it.
func JournalFingerprint(j *journal.Journal, lsn redoubt.LSN) Fingerprint {
	w, ok := j.Record(lsn)
	if !ok {
		return Fingerprint{}
	}
	f := fingerprintOf(&w)
	if j.ClockWasSetBack() { // records may have been shipped with corrected times
		f.Time = 0
	}
	return f
}

// LastFingerprint returns the fingerprint of the delta's last entry at or below upTo, or the
// zero value if there is none.
func (d *Delta) LastFingerprint(upTo redoubt.LSN) Fingerprint {
	for _, e := range slices.Backward(d.Entries) {
		if e.LSN <= upTo {
			return fingerprintOf(&redoubt.Write{LSN: e.LSN, Time: e.Time, Disk: e.Disk, Kind: e.Kind, Extent: e.Extent, CRC: e.CRC})
		}
	}
	return Fingerprint{}
}

// Contradicts reports whether the delta is known to belong to a history that has another record
// than last, either just before the delta or in it.
func (d *Delta) Contradicts(last Fingerprint) bool {
	if last.LSN < d.First {
		return last.Contradicts(d.previous)
	}
	own := d.LastFingerprint(last.LSN)
	if d.previous.Time == 0 { // the sender does not guarantee its times
		own.Time = 0
	}
	return last.Contradicts(own)
}

// LinkLen is the length of a delta's link in bytes.
const LinkLen = 12

// AppendLink appends the delta's link: the fingerprint of the record before it, as the header
// has it. The link is not sealed, because older relays drop it. It can only get its own delta refused.
func (d *Delta) AppendLink(b []byte) []byte {
	b = binary.LittleEndian.AppendUint64(b, uint64(d.previous.Time))
	return binary.LittleEndian.AppendUint32(b, d.previous.Sum)
}

// SetLink gives a rebuilt delta the link of the original, in its encoding too.
func (d *Delta) SetLink(link [LinkLen]byte) {
	d.parseLink(link[:])
	copy(d.raw, appendHead(nil, d))
}

func (d *Delta) parseLink(b []byte) {
	d.previous = Fingerprint{Time: int64(binary.LittleEndian.Uint64(b)), Sum: binary.LittleEndian.Uint32(b[8:])}
	if d.previous != (Fingerprint{}) {
		d.previous.LSN = d.First - 1
	}
}

// fingerprint returns what the sender of h has at lsn.
func (s *Sender) fingerprint(h *Hello, lsn redoubt.LSN) Fingerprint {
	f := JournalFingerprint(s.o.Journal, lsn)
	if fork, _ := h.Lineage.Find(h.Epoch); lsn <= fork.At {
		f.Time = 0 // another host may have written it, and corrected its time for one receiver only
	}
	return f
}

// checkHistory returns ErrDiverged if the stream that w has opened would continue another history
// than the sender's. The next Hello then tells the receiver.
func (s *Sender) checkHistory(ctx context.Context, h *Hello, w *Welcome) error {
	if !w.Accepted || w.Fenced || w.Epoch != h.Epoch {
		return nil
	}
	own := s.fingerprint(h, w.Last.LSN)
	if own.LSN == 0 && w.Last.LSN != 0 && s.o.Inherited != nil {
		own = s.o.Inherited(ctx, w.Last.LSN)
	}
	head := s.o.Journal.Head().LSN
	switch end := w.resume(h.Epoch); {
	case own.Contradicts(w.Last), own.LSN == 0 && w.Disputed: // a record that only a relay still has cannot be checked here
		s.differsAt = w.Last.LSN
	case w.Resync:
		return nil
	case end > head:
		s.differsAt = head + 1
	case end < s.differsAt || own.LSN != 0 && own.LSN >= s.differsAt: // the receiver no longer has the other record
		s.differsAt = 0
	}
	if s.differsAt == 0 {
		return nil
	}
	return &redoubt.Error{Op: "resume replication of", Object: string(h.Group),
		Err:  fmt.Errorf("the other site has a write at LSN %d that is not in this journal: %w", s.differsAt, ErrDiverged),
		Hint: "one of the two sites was restored from a backup or snapshot; nothing is overwritten until the disks have been compared"}
}
