package source

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/ship"
)

// Receipt says exactly what this side had written above the point that the
// secondary was failed over to.
type Receipt struct {
	Fork    redoubt.Position `json:"fork"` // the last write that both sides share
	Head    redoubt.Position `json:"head"` // the last write of this side
	Records uint64           `json:"records"`
	Bytes   uint64           `json:"bytes"`
	First   time.Time        `json:"first"`
	Last    time.Time        `json:"last"`
	// KeptElsewhere counts writes above the fork that this journal has trimmed,
	// because the secondary holds them: as the branch of the old epoch.
	KeptElsewhere uint64 `json:"kept_elsewhere"`
	// GivenUp counts records above the fork that the journal gave up when it was
	// full: what they changed is in Extents, each of them is not known any more.
	// Of a replica it counts all that was trimmed, and Extents lacks these.
	GivenUp   uint64      `json:"given_up,omitempty"`
	Writes    []LostWrite `json:"writes"`
	Truncated bool        `json:"truncated"` // Writes stops at MaxLostWrites
	// Extents are the bytes of each disk that the lost writes touched, merged.
	Extents map[redoubt.DiskID][]redoubt.Extent `json:"extents"`
	// Joining are the disks that were still being added. Their writes before Fork are not counted.
	Joining []redoubt.Disk `json:"joining,omitempty"`
	// Bound: more may have been lost. This side was a replica, and the master target that wrote may
	// have had more; or it was fenced during a resynchronisation, which began its journal again; or its
	// writes turned out to be of another history than the secondary's.
	Bound bool `json:"bound,omitempty"`
	// Gone: the journal that had the writes is lost. Nothing else is set but Bound.
	Gone bool `json:"gone,omitempty"`
}

// LostWrite is one write of the orphan tail.
type LostWrite struct {
	LSN    redoubt.LSN    `json:"lsn"`
	Time   int64          `json:"time"`
	Disk   redoubt.DiskID `json:"disk"`
	Kind   redoubt.Kind   `json:"kind"`
	Extent redoubt.Extent `json:"extent"`
}

// MaxLostWrites bounds the list of a receipt; counts and extents are always complete.
const MaxLostWrites = 100_000

const receiptFile = "receipt.json"

// receipts makes and keeps the loss receipt of the last fence.
type receipts struct {
	*core
	authority *authority
	last      atomic.Pointer[Receipt] // nil: none
}

// make compares this side's journal with the lineage that fenced it.
func (rs *receipts) make(l redoubt.Lineage) (Receipt, error) {
	role := rs.authority.Role()
	fork, _ := l.PartsFrom(role.Epoch)
	head := rs.journal.Head()
	fork = min(fork, head.LSN)
	r := Receipt{Fork: redoubt.Position{Epoch: role.Epoch, LSN: fork}, Head: head, Bound: role.Mode == ModeReplica}
	own := rs.authority.identity()
	r.Joining = disksNotIn(own.Disks, own.members())
	from := fork + 1
	if tail := rs.journal.Tail(); tail > from && r.Bound {
		r.GivenUp, from = uint64(tail-from), tail
	} else if tail > from {
		r.KeptElsewhere = uint64(tail - from)
		if gap, ok := rs.journal.Gap(); ok {
			if first, end := max(from, gap.From+1), min(gap.UpTo+1, tail); end > first {
				r.GivenUp, r.KeptElsewhere = uint64(end-first), r.KeptElsewhere-uint64(end-first)
				r.First = time.Unix(0, gap.Since)
			}
		}
		from = tail
	}
	lacksWrites := rs.journalIncomplete(role) || rs.journalIsOlder() || role.lostOwnWrites(head, l)
	r.Bound = r.Bound || lacksWrites
	if last, abandoned := rs.abandonedAfter(); abandoned && last+1 < from { // the secondary has none of those in between
		r.Bound = true
	}
	err := rs.journal.Replay(from, func(w *redoubt.Write) error {
		if w.Kind != redoubt.KindWrite && !w.Kind.Zeroes() {
			return nil
		}
		if r.Records == 0 && r.GivenUp == 0 {
			r.First = w.When()
		}
		r.Last = w.When()
		r.Records++
		r.Bytes += w.Extent.Len
		if len(r.Writes) < MaxLostWrites {
			r.Writes = append(r.Writes, LostWrite{w.LSN, w.Time, w.Disk, w.Kind, w.Extent})
		} else {
			r.Truncated = true
		}
		return nil
	})
	if err != nil {
		return r, err
	}
	if r.GivenUp == 0 { // the dirty map would add blocks of writes that were not lost
		r.Extents, err = rs.journal.Dirty(from - 1)
	} else {
		r.Extents, err = rs.journal.Owed(from - 1)
	}
	return r, err
}

// ensure makes the receipt of a fenced group if it is not there, or if
// the one that is there is of another fence: a receipt stays until the next one.
// Without it the fence stands all the same. The caller holds step.
func (rs *receipts) ensure() {
	if role := rs.authority.Role(); role.Mode == ModeFenced && !role.Moved { // a VM takes its writes to its next host
		rs.ensureFor(role, role.FencedBy)
	}
}

// overtaken is ensure for a replica too, when a master target writes the last epoch of l: if that
// is a later one, the node that it followed was lost. If production has only changed nodes since the
// failover that began the epoch first, the receipt of that failover stays. The caller holds step.
func (rs *receipts) overtaken(l redoubt.Lineage, first redoubt.Epoch) {
	rs.ensure()
	role, head := rs.authority.Role(), rs.journal.Head()
	newFailover := l.Current() > role.Epoch && !role.knowsFailover(first)
	if role.wholeReplica(head.LSN) && newFailover && head.Epoch == role.Epoch {
		rs.ensureFor(role, l)
	}
}

func (rs *receipts) ensureFor(role Role, l redoubt.Lineage) {
	if role.Unrelated {
		rs.noteGone()
		return
	}
	fork, _ := l.PartsFrom(role.Epoch)
	head := rs.journal.Head()
	if cur := rs.secondary(); cur != nil { // relays may have delivered while this host heard no acks
		if err := rs.custody.Arrived(cur, fork); err != nil {
			rs.log.Warn("cannot record that relayed writes have reached the secondary site; this host still treats those writes as waiting on a relay", "err", err)
		}
	}
	if old := rs.last.Load(); old != nil && old.Head == head && old.Fork == (redoubt.Position{Epoch: role.Epoch, LSN: min(fork, head.LSN)}) {
		return
	}
	r, err := rs.make(l)
	if errors.Is(err, redoubt.ErrCorrupt) {
		rs.log.Error("the loss receipt is incomplete, because the journal is damaged", "err", err)
		r.Bound, err = true, nil
	}
	if err == nil {
		err = rs.keep(&r)
	}
	if err != nil {
		rs.log.Error("cannot create the loss receipt", "err", err)
		return
	}
	if r.Fork == r.Head && !r.Bound {
		rs.log.Info("created the loss receipt; the failover lost no writes", "head", r.Head.String())
		return
	}
	rs.log.Warn("created the loss receipt, which lists the writes that the failover lost", "fork", r.Fork.String(), "head", r.Head.String(), "records", r.Records, "bytes", r.Bytes)
}

// noteGone says that no receipt can be made, unless the old journal has left its own.
func (rs *receipts) noteGone() {
	if rs.last.Load() != nil {
		return
	}
	rs.log.Warn("cannot create a loss receipt: the journal from before the failover no longer exists")
	if err := rs.keep(&Receipt{Bound: true, Gone: true}); err != nil {
		rs.log.Error("cannot create the loss receipt", "err", err)
	}
}

// distrust turns the receipt into a bound, because the history that it was made against is not
// the one that the secondary has now.
func (rs *receipts) distrust() error {
	old := rs.last.Load()
	if old == nil || old.Bound {
		return nil
	}
	bound := *old
	bound.Bound = true
	return rs.keep(&bound)
}

// keep makes r durable, in a file of its own: it outlives the journal's
// records and may be large. A nil r removes it.
func (rs *receipts) keep(r *Receipt) error {
	path := filepath.Join(rs.folder(), receiptFile)
	if r == nil {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	} else if err := writeJSON(path, r); err != nil {
		return err
	}
	rs.last.Store(r)
	return nil
}

// load reads the receipt that an earlier run has kept, if there is one.
func (rs *receipts) load() error {
	var r Receipt
	found, err := readJSON(filepath.Join(rs.folder(), receiptFile), &r, "read loss receipt", "move the file elsewhere; the lost writes themselves are in the journal or in a branch")
	if found {
		rs.last.Store(&r)
	}
	return err
}

func (r *Receipt) summary() *ship.LossSummary {
	out := &ship.LossSummary{Fork: r.Fork, Head: r.Head, Writes: r.Records + r.GivenUp, Bytes: r.Bytes}
	if r.Records > 0 {
		out.FirstTime, out.LastTime = r.First.UnixNano(), r.Last.UnixNano()
	}
	return out
}
