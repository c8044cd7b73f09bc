package export

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/disk/branchid"
	"github.com/redoubt-dr/redoubt/journal"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/target"
)

// A relay may still hold a host's writes when a failover ends their epoch. It delivers them as usual,
// and one node appends them to an Unstored folder that has only a journal:
//
//   - The journal continues the last stored write of the epoch, by the rule of ship/chain.go.
//   - Its name follows from the group and the epoch, so all relays add to the same branch, also after
//     a restart. The group's owner creates it, and from then on its document names the node.
//   - Writes are acknowledged after the journal is synced and the document counts them. Only then
//     does the relay delete them.
//   - The folder is locked for one batch at a time, so the branch can be opened while it grows.

const (
	lateBatch   = time.Second // how long deltas are appended before they are acknowledged
	lateSegment = 4 << 20     // bytes of a file of the journal
	lateRecords = 1024        // that are appended at a time
	lateRunKey  = "run"       // in the journal's state: the highest relay session that has added to it
)

// lateSession identifies the deltas of one relay session that follow an LSN of a branch.
type lateSession struct {
	branch string
	run    ship.Run
	after  redoubt.LSN
}

// keepLate implements target.LateKeeper.
func (lc *lifecycle) keepLate(ctx, conn context.Context, d target.LateDelivery) (a target.LateAnswer, err error) {
	c, g := lc.o.Node.Catalog(), &d.Group
	id := branchid.OfRelay(g.UUID, d.Epoch).String()
	u, err := unstoredTable.Get(c, id)
	if err != nil {
		return a, err
	}
	stored, _ := c.Head(g.ID, d.Epoch)
	a.Node, a.Stored = g.Owner, stored
	if u != nil {
		a.Node, a.Stored = u.Node, max(u.Head, stored)
	}
	refuse := func(why any) (target.LateAnswer, error) {
		return a, fmt.Errorf("epoch %d is over, and its writes cannot be kept as a branch: %v: %w", d.Epoch, why, redoubt.ErrFenced)
	}
	refusal, refused := lc.unstored.misfits.Load(lateSession{id, d.Run, a.Stored})
	switch n, _ := c.Node(a.Node); {
	case !n.State.Member():
		return refuse(fmt.Sprintf("node %s, which has the earlier ones, was removed", a.Node))
	case a.Node != lc.o.ID:
		return a, nil
	case d.Start > a.Stored+1:
		return refuse(missingWrites(a.Stored, d.Start))
	case refused:
		return refuse(refusal)
	}
	if err := lc.checkLateRoom(); err != nil {
		return refuse(err)
	}
	s := &lateStream{lifecycle: lc, run: d.Run, deltas: make(chan lateDelta), spec: Spec{Version: specVersion, ID: id, Kind: KindFailover, Group: g.ID, UUID: g.UUID,
		Epoch: d.Epoch, Point: g.Written(redoubt.Position{Epoch: d.Epoch, LSN: stored}), Created: lc.o.Now()}}
	s.spec.Base, _ = lc.o.Store.History().LastFingerprint(ctx, g, s.spec.Point) // zero if it is pruned or unreadable
	if err := lc.ctx.Err(); err != nil {
		return a, redoubt.ErrClosed
	}
	s.open, s.end = context.WithCancelCause(conn)
	lc.wg.Go(s.store)
	a.Stream = s
	return a, nil
}

func missingWrites(stored, next redoubt.LSN) error {
	return fmt.Errorf("the relay's writes begin at LSN %d, but those at the secondary site end at LSN %d: %w", next, stored, redoubt.ErrGap)
}

// checkLateRoom fails if production needs the node's remaining space.
func (nd *node) checkLateRoom() error {
	free, size, err := nd.o.space(nd.o.Dir)
	if err == nil && free < min(size/reservePart, leastReserve) {
		return fmt.Errorf("node %s is short of space: %w", nd.o.ID, redoubt.ErrUnavailable)
	}
	return err
}

// lateStream is one relay's delivery of late writes. It implements ship.Stream.
type lateStream struct {
	*lifecycle
	spec   Spec // of the folder, if it is new
	run    ship.Run
	deltas chan lateDelta
	open   context.Context // ends with the stream
	end    context.CancelCauseFunc
}

type lateDelta struct {
	*ship.Delta
	done func(redoubt.Position, error)
}

// Append waits until the journal can take d.
func (s *lateStream) Append(d *ship.Delta, done func(redoubt.Position, error)) {
	select {
	case s.deltas <- lateDelta{d, done}:
	case <-s.open.Done():
		done(redoubt.Position{}, context.Cause(s.open))
	}
}

// Close ends the stream. What it has appended is still stored.
func (s *lateStream) Close() { s.end(redoubt.ErrClosed) }

// Begin does nothing: each delta is fitted to the journal's end.
func (s *lateStream) Begin(redoubt.LSN) error { return nil }

// Heartbeat does nothing: the host is not the group's writer.
func (s *lateStream) Heartbeat(redoubt.LSN, int64, int64) {}

// Dirty yields nothing.
func (s *lateStream) Dirty(func(redoubt.DiskID, redoubt.Extent) bool) error { return nil }

// store takes the deltas in batches, until the stream ends.
func (s *lateStream) store() {
	defer context.AfterFunc(s.ctx, s.Close)()
	for {
		select {
		case <-s.open.Done():
			return
		case first := <-s.deltas:
			batch := []lateDelta{first}
			err := s.storeBatch(&batch)
			for _, d := range batch {
				d.done(d.Position(), err)
			}
			if err != nil {
				s.end(err)
			}
		}
	}
}

// storeBatch stores the delta in batch, and adds those that arrive within lateBatch.
func (s *lateStream) storeBatch(batch *[]lateDelta) error {
	dir := s.dir(s.spec)
	unlock, err := s.lockFolder(s.open, dir)
	if err != nil {
		return err
	}
	defer unlock()
	u, err := unstoredTable.Get(s.o.Node.Catalog(), s.spec.ID)
	if err != nil {
		return err
	}
	j, err := s.openJournal(dir, u != nil, (*batch)[0].Delta)
	if err != nil {
		return err
	}
	appendErr := s.appendBatch(j, batch)
	if err = j.Sync(context.Background(), j.Head().LSN); err == nil && u != nil {
		err = u.count(j, max(u.Head, u.After.LSN))
	}
	if err := errors.Join(err, j.Close()); err != nil {
		return cmp.Or(appendErr, err)
	}
	ctx, cancel := context.WithTimeout(s.ctx, tidyTimeout)
	defer cancel()
	if u == nil {
		return cmp.Or(appendErr, s.unstored.publishLocked(ctx, dir))
	}
	return cmp.Or(appendErr, s.o.Node.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) { return s.unstored.put(c, u) }))
}

// openJournal opens the branch's journal. It creates one only for a first delta that continues the history.
func (s *lateStream) openJournal(dir string, published bool, first *ship.Delta) (*journal.Journal, error) {
	spec, err := readSpec(dir)
	if errors.Is(err, fs.ErrNotExist) && !published {
		spec = s.spec
		if err = s.checkContinues(first, spec.Point.LSN, spec.Base); err == nil {
			err = writeSpec(dir, spec)
		}
	}
	if err != nil {
		return nil, err
	}
	key, err := s.opener.prepareKey(&spec, dir)
	if err != nil {
		return nil, err
	}
	j, err := journal.Open(journalPath(dir), journal.Options{Create: !spec.Opened, Start: redoubt.Position{Epoch: spec.Epoch, LSN: spec.Point.LSN},
		SegmentSize: lateSegment, MaxBytes: 1 << 50, FS: key.journalFS(), IndexDir: journalIndexPath(dir), Logger: s.o.Logger})
	if err != nil || spec.Opened {
		return j, err
	}
	spec.Opened = true
	if err := writeSpec(dir, spec); err != nil {
		return nil, errors.Join(err, j.Close())
	}
	s.o.Logger.Warn("a relay delivers writes from before a failover; they are kept as a branch", "group", string(spec.Group), "branch", spec.ID)
	return j, nil
}

func (s *lateStream) appendBatch(j *journal.Journal, batch *[]lateDelta) error {
	if err := s.claim(j); err != nil {
		return err
	}
	for over := time.After(lateBatch); ; {
		if err := s.appendDelta(j, (*batch)[len(*batch)-1].Delta); err != nil {
			return err
		}
		select {
		case d := <-s.deltas:
			*batch = append(*batch, d)
		case <-over:
			return nil
		case <-s.open.Done():
			return nil
		}
	}
}

// claim records the stream's relay session, because a lower one must not continue it.
func (s *lateStream) claim(j *journal.Journal) error {
	var highest uint64
	b, found, err := j.State(lateRunKey)
	if err == nil && found {
		highest, err = strconv.ParseUint(string(b), 10, 64)
	}
	switch {
	case err != nil || ship.Run(highest) == s.run:
		return err
	case ship.Run(highest) > s.run:
		return s.misfit(j.Head().LSN, fmt.Errorf("the host had replaced the relay's stream %d with stream %d: %w", s.run, highest, redoubt.ErrState))
	}
	return j.PutState(lateRunKey, strconv.AppendUint(nil, uint64(s.run), 10))
}

// misfit remembers why the stream cannot continue after an LSN. The relay's next attempt is then
// refused at once, which makes it report the writes as stranded.
func (s *lateStream) misfit(after redoubt.LSN, why error) error {
	s.unstored.misfits.Store(lateSession{s.spec.ID, s.run, after}, why)
	return why
}

// checkContinues fails unless d continues the writes that end at head with the record last.
func (s *lateStream) checkContinues(d *ship.Delta, head redoubt.LSN, last ship.Fingerprint) error {
	switch {
	case d.First > head+1:
		return s.misfit(head, missingWrites(head, d.First))
	case d.Contradicts(last):
		return s.misfit(head, fmt.Errorf("the relay has a different write at LSN %d than the secondary site: %w", last.LSN, ship.ErrDiverged))
	}
	return nil
}

// appendDelta appends what d has beyond the journal's end.
func (s *lateStream) appendDelta(j *journal.Journal, d *ship.Delta) error {
	defer d.Release()
	head := j.Head().LSN
	last := ship.JournalFingerprint(j, head)
	if head == s.spec.Point.LSN {
		last = s.spec.Base
	} else if last.Sum == 0 { // It may be a filler.
		last = ship.Fingerprint{}
	}
	if err := s.checkContinues(d, head, last); err != nil {
		return err
	}
	ws, err := d.SharedWrites()
	if err != nil {
		return err
	}
	ws = slices.DeleteFunc(ws, func(w redoubt.Write) bool { return w.LSN <= head })
	for head < d.Last {
		var records []redoubt.Write
		for ; head < d.Last && len(records) < lateRecords; head++ {
			if len(ws) == 0 || ws[0].LSN != head+1 { // A delta may skip an LSN, but a journal may not.
				records = append(records, redoubt.Write{LSN: head + 1, Time: d.LastTime, Kind: redoubt.KindBaseline})
			}
			for ; len(ws) > 0 && ws[0].LSN == head+1; ws = ws[1:] {
				records = append(records, ws[0])
			}
		}
		if err := cmp.Or(s.ctx.Err(), s.checkLateRoom()); err != nil {
			return err
		}
		if err := j.AppendReplica(d.Epoch, records); err != nil {
			return err
		}
	}
	return nil
}
