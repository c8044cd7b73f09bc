package source

import (
	"cmp"
	"context"
	"fmt"
	"sync"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/ship"
)

// reverse is an open reverse stream. It implements ship.Stream.
type reverse struct {
	group   *Group
	start   reverseStart // resync ends with Begin
	epoch   redoubt.Epoch
	first   redoubt.Epoch // see ship.Hello.FirstEpoch
	lineage redoubt.Lineage
	disks   []redoubt.Disk // as the stream has them

	mu     sync.Mutex
	ended  bool
	acks   chan reverseAck
	broken chan error // closed when the stream ends
}

type reverseAck struct {
	last redoubt.LSN
	done func(redoubt.Position, error)
}

// Dirty lists what this side wrote above the fork and the secondary may not
// know: it must be overwritten too.
func (r *reverse) Dirty(yield func(redoubt.DiskID, redoubt.Extent) bool) error {
	dirty, err := r.group.journal.Owed(r.start.dirtyAfter)
	if err != nil {
		return err
	}
	for _, d := range r.group.authority.identity().foreign() { // nothing of it is the group's yet
		if !yield(d.ID, redoubt.Extent{Len: d.Size}) {
			return nil
		}
	}
	for d, extents := range dirty {
		for _, e := range extents {
			if !yield(d, e) {
				return nil
			}
		}
	}
	return nil
}

// Begin prepares the disks for the stream's first write. On a resynchronisation
// the orphan tail is saved as a branch first; then the role says that the disks
// hold a mixture; then the journal begins again. A crash between two steps ends
// in the next resynchronisation.
func (r *reverse) Begin(start redoubt.LSN) error {
	g := r.group
	g.authority.step.Lock()
	defer g.authority.step.Unlock()
	if g.reverse.Load() != r {
		return &redoubt.Error{Op: "begin reverse replication of group", Object: string(g.cfg.Name), Err: redoubt.ErrFenced}
	}
	if !r.start.resync {
		if want := g.journal.Head().LSN + 1; start != want {
			return &redoubt.Error{Op: "begin reverse replication of group", Object: string(g.cfg.Name), Err: redoubt.ErrGap,
				Hint: fmt.Sprintf("the protected host expects LSN %d next, but the stream of writes starts at LSN %d", want, start)}
		}
		// A crash may have come before the last records were released. If they fill the journal,
		// no later record could come and release them.
		if err := g.flush(start - 1); err != nil {
			return err
		}
		return g.secondary().Ack(start - 1)
	}
	g.receipts.overtaken(r.lineage, r.first)
	role := g.authority.Role()
	next, err := role.after(evCopied, cause{epoch: r.epoch, lineage: r.lineage})
	if err != nil {
		return err
	}
	hasTail := g.journal.Head().LSN > r.start.fork && g.journal.Epoch() == role.Epoch
	if role.Replaced && role.Mode == ModeFenced && !hasTail { // a restored host may have reached the same LSN with other writes
		hasTail = g.branches.differsAt(g.running, g.journal.Head())
	}
	incomplete := g.journalIncomplete(role) // then keepTail compares the disks
	// An unfinished copy is not worth saving, but a file that has replaced it may be.
	worthSaving := !incomplete
	if r.start.mixture {
		worthSaving = role.Replaced
	}
	inDoubt := worthSaving && g.disksInDoubt()
	inDoubt = inDoubt || !incomplete && r.mayHaveRunVM(role)
	if !r.start.mixture && (hasTail || incomplete) {
		hadWaiver := g.branches.hasWaiver()
		keep := r.keepTail
		if r.lacksBase(g.running, role) {
			keep = r.keepPartial
		}
		if next.Branch, err = keep(role); err != nil {
			g.roster.noteBlocked(err)
			return err
		}
		if role.Mode == ModeReplica && role.Epoch < r.epoch && role.knowsFailover(r.first) {
			next.Branch = role.Branch // The loss receipt still describes the failover.
		}
		inDoubt = inDoubt && (!hadWaiver || g.branches.hasWaiver()) // one waiver covers both branches
	}
	if inDoubt {
		if err := r.keepForeignWrites(); err != nil {
			g.roster.noteBlocked(err)
			return err
		}
	}
	if err := g.authority.setRole(next); err != nil {
		return err
	}
	g.exports.reopen()
	if err := r.eraseSurplus(); err != nil { // the branch has its data
		return err
	}
	if err := g.disks.Reset(context.Background(), redoubt.Position{Epoch: r.epoch, LSN: start - 1}); err != nil {
		return err
	}
	if err := g.secondary().Ack(start - 1); err != nil {
		return err
	}
	r.start.resync = false
	return g.authority.trustDisks() // from here on WholeAt says it
}

// Append journals and applies the delta's writes; done follows the sync.
func (r *reverse) Append(d *ship.Delta, done func(redoubt.Position, error)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended {
		done(redoubt.Position{}, &redoubt.Error{Op: "receive reverse replication of group", Object: string(d.Group), Err: redoubt.ErrFenced})
		return
	}
	defer d.Release() // replicate copies the data
	ws, err := d.SharedWrites()
	if err == nil && d.Baseline != 0 { // first: a record that is in the journal does not come again
		err = r.noteBaseline(d.Baseline)
	}
	if err == nil {
		err = r.replicate(ws)
	}
	if err != nil {
		done(redoubt.Position{}, err)
		return
	}
	r.acks <- reverseAck{d.Last, done}
}

// recordCost bounds what a record takes in the journal beside its data, in bytes.
const recordCost = 128

// replicate takes ws half a segment at a time, and lets go of each piece before the
// next: a delta may be larger than the whole journal.
func (r *reverse) replicate(ws []redoubt.Write) error {
	most := r.group.journal.Stats().SegmentSize / 2
	for {
		n := 0
		for bytes := int64(0); n < len(ws) && (bytes < most || ws[n].LSN == ws[n-1].LSN); n++ {
			bytes += recordCost + int64(len(ws[n].Data))
		}
		if err := r.group.disks.Replicate(r.epoch, ws[:n]); err != nil || n == len(ws) {
			return err
		}
		if err := r.group.secondary().Ack(ws[n-1].LSN); err != nil {
			return err
		}
		ws = ws[n:]
	}
}

// noteBaseline records from which LSN on the copy is complete.
func (r *reverse) noteBaseline(at redoubt.LSN) error {
	ok, err := r.group.authority.noteWhole(r.epoch, at)
	if err == nil && !ok {
		err = &redoubt.Error{Op: "receive reverse replication of group", Object: string(r.group.cfg.Name), Err: redoubt.ErrFenced}
	}
	return err
}

// acknowledge syncs what was appended and answers, one sync for all that wait.
func (r *reverse) acknowledge() {
	for a := range r.acks {
		waiting := []reverseAck{a}
		for more := true; more; {
			select {
			case b, ok := <-r.acks:
				if more = ok; ok {
					waiting = append(waiting, b)
				}
			default:
				more = false
			}
		}
		last := waiting[len(waiting)-1].last
		// An acknowledgement invites a failback, so none is sent once the images have failed.
		err := cmp.Or(r.group.flush(last), r.group.disks.Err(), r.group.disks.NoSpace())
		if err == nil {
			// Nothing holds the journal back, though the secondary may not have stored it: see saveTail.
			err = r.group.secondary().Ack(last)
		}
		for _, b := range waiting {
			b.done(redoubt.Position{Epoch: r.epoch, LSN: b.last}, err)
		}
	}
}

// Heartbeat is part of ship.Stream; the acknowledgements say all there is.
func (r *reverse) Heartbeat(redoubt.LSN, int64, int64) {}

// Broken ends the connection with the stream. An idle sender would not notice otherwise.
func (r *reverse) Broken() <-chan error { return r.broken }

// Close ends the stream.
func (r *reverse) Close() { r.end() }

func (r *reverse) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.ended {
		r.ended = true
		close(r.acks)
		close(r.broken)
	}
}
