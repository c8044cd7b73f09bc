package source

import (
	"context"
	"errors"
	"math"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/disk/diskcopy"
	"github.com/redoubt-dr/redoubt/journal"
	"github.com/redoubt-dr/redoubt/ship"
)

// overflow lets writes go on when the journal is full: what was not shipped is given up,
// oldest first (keepRoom), and brought to the secondary later (run). That announces
// the dirty blocks by copy records, as the copier does, and the sender reads the
// disks when it ships them. A baseline record behind the last of them ends the
// gap: from there on there are points again.
type overflow struct {
	*core
	authority *authority
	contact   *contact
	copy      *copier
	growth    *growth
	sparedAt  time.Time                     // since when keepRoom waits for a relay; see sparing
	failure   atomic.Pointer[redoubt.Error] // why damaged records cannot be dropped, or nil

	queue   *diskcopy.Queue // the copy records since everything unshipped was last given up
	unsaved uint64          // bytes announced that the dirty map's file does not know of
	savedAt time.Time
	serial  uint64   // of the gap when everything unshipped was given up last
	stream  streamID // that was open then
}

// streamID names a stream. Its number is not enough, because each sender counts from 1.
type streamID struct {
	sender *ship.Sender
	number uint64
}

const (
	// trackEvery is how often the journal's room is looked at, while writes arrive or room is short.
	trackEvery = 50 * time.Millisecond
	// trackWait is how long a write waits at least that found the journal full:
	// for a round of giving up, and for the images.
	trackWait = 30 * time.Second
	// complainEvery bounds how often the same trouble is logged.
	complainEvery = 30 * time.Second
)

// fullWait is how long a write waits that finds the journal full.
func (c *GroupConfig) fullWait() time.Duration {
	if c.Track {
		return max(c.FullWait, trackWait)
	}
	return c.FullWait
}

// keepRoom frees space in a full journal until ctx is done. Replicated records go first. Unreplicated
// ones are dropped only with journal.on_full: track.
func (c *overflow) keepRoom(ctx context.Context) {
	var complained time.Time
	defer c.noteFailure(nil)
	for c.journalFull.Wait(ctx, time.After(trackEvery)) {
		appended := c.journal.NextAppend()
		err := c.relieve()
		if c.noteFailure(err); err != nil && !errors.Is(err, redoubt.ErrClosed) && time.Since(complained) > complainEvery {
			complained = time.Now()
			c.log.Error("the journal is full and its unreplicated records cannot be dropped: new writes to the disks wait for space, and fail if none is freed", "err", err, "hint", redoubt.Hint(err))
		}
		if st := c.journal.Stats(); st.Acked < st.Head && (st.NoSpace != nil || st.UsedBytes+wantedRoom(st, st.MaxBytes) > st.MaxBytes) {
			continue // an acknowledgement or an applied write may call for another round
		}
		c.sparedAt = time.Time{}
		select {
		case <-appended:
		case <-c.journalFull:
			c.journalFull.Ring() // for the wait above
		case <-ctx.Done():
		}
	}
}

// noteFailure keeps a round's error for the status, if retrying cannot help.
func (c *overflow) noteFailure(err error) {
	if !errors.Is(err, redoubt.ErrCorrupt) {
		c.failure.Store(nil)
		return
	}
	c.failure.Store(&redoubt.Error{Op: "free space in the full journal of group", Object: string(c.cfg.Name), Err: err,
		Hint: "writes to the disks fail once the journal is full. Check the journal's disk for errors; then resume the group if it is paused, and run redoubt resync " + string(c.cfg.Name) + " at the secondary site"})
}

// relieve does one round.
func (c *overflow) relieve() error {
	cur := c.secondary()
	if cur == nil { // not protected: the journal keeps nothing for the secondary
		return nil
	}
	st := c.journal.Stats()
	upTo := giveUpTo(st, c.journal.Oldest)
	if st.NoSpace != nil || c.contact.sending() == nil {
		if err := c.releaseReplicated(min(upTo, cur.Acked())); err != nil {
			return err
		}
	}
	if !c.settings().Track {
		return nil
	}
	if upTo = c.sparing(cur, upTo); upTo == 0 {
		return nil
	}
	_, already := c.custody.Gap()
	if err := c.custody.GiveUp(cur, upTo); err != nil {
		return err
	}
	if gap, ok := c.custody.Gap(); ok && !already {
		c.log.Warn("the journal overflowed: unreplicated writes are dropped from it, and the changed blocks are sent later; older recovery points are kept",
			"after", gap.From, "up_to", gap.UpTo, "since", time.Unix(0, gap.Since), "dirty_bytes", gap.Dirty)
	}
	return nil
}

// releaseReplicated lets the journal trim records that it keeps only because a node lacks them. The
// sender does that near journal.max, but not on a full file system, and a paused group has no sender.
func (c *overflow) releaseReplicated(upTo redoubt.LSN) error {
	if kept, ok := c.journal.Cursors()[keepName]; !ok || kept >= upTo {
		return nil
	}
	cur, err := c.journal.Cursor(keepName, math.MaxUint64) // this start cannot recreate a cursor that was just removed
	if err != nil {
		return err
	}
	return cur.Ack(upTo)
}

// wantedRoom is what a journal of limit bytes keeps free.
func wantedRoom(st journal.Stats, limit int64) int64 { return max(limit/8, 2*st.SegmentSize) }

// giveUpTo returns the last LSN to be given up, 0 if there is room, or if not
// the consumers but the images hold it back. Room is an eighth of the journal,
// and two segments at least: one is being filled, one made ready. Twice as much
// is made at a time. A file system that is full makes the journal as small as
// the files that it has.
func giveUpTo(st journal.Stats, oldest func(int64) redoubt.LSN) redoubt.LSN {
	limit := st.MaxBytes
	if st.NoSpace != nil {
		limit = min(limit, int64(st.Files)*st.SegmentSize)
	}
	room := wantedRoom(st, limit)
	if st.UsedBytes+room <= limit || st.Acked >= st.Applied {
		return 0
	}
	upTo := min(oldest(min(st.UsedBytes+2*room-limit, st.UsedBytes)), st.Applied)
	if upTo <= st.Acked {
		return 0
	}
	return upTo
}

const (
	// catchUpPoll is how often it looks for a stream and acknowledgements while there is a gap.
	catchUpPoll = 20 * time.Millisecond
	// announceBytes bounds the data that the copy records of one append stand for.
	announceBytes = 4 << 20
	// saveBytes and saveEvery bound what is announced again after a crash.
	saveBytes = 16 << 20
	saveEvery = time.Second
)

// run catches up whenever there is a gap and a stream, until ctx is done.
func (c *overflow) run(ctx context.Context) {
	c.stream = streamID{}
	var complained time.Time
	for ctx.Err() == nil {
		busy, err := c.step()
		if stopping := ctx.Err() != nil || errors.Is(err, redoubt.ErrClosed); err != nil && !stopping && time.Since(complained) > complainEvery {
			complained = time.Now()
			c.log.Error("cannot send the blocks that changed during the journal overflow; will retry", "err", err, "hint", redoubt.Hint(err))
		}
		if !busy || err != nil {
			_ = uptime.Sleep(ctx, catchUpPoll)
		}
		if c.journal.GivenUp() == 0 {
			c.forget()
			c.dropped.Sweep()
			_ = c.journal.WaitForGap(ctx)
		}
	}
}

// forget drops what is known of a gap that has ended.
func (c *overflow) forget() { c.queue, c.unsaved, c.stream = nil, 0, streamID{} }

// step does one piece of work and reports whether there may be more at once.
func (c *overflow) step() (busy bool, err error) {
	j := c.journal
	gap, ok := c.custody.Gap()
	if !ok {
		c.forget()
		return false, nil
	}
	stream, cur := c.connected(), c.secondary()
	if stream.sender == nil || cur == nil {
		return false, nil
	}
	switch {
	case stream != c.stream: // the sender has folded what was not shipped
		if err := c.beginRound(gap); err != nil {
			return false, err
		}
		c.stream = stream
		c.log.Info("catching up: sending the blocks that changed while replication was too far behind to create recovery points", "after", gap.From, "up_to", gap.UpTo, "bytes", gap.Dirty)
	case gap.Serial != c.serial:
		return true, c.fold(cur)
	}
	if c.unsaved >= saveBytes || c.unsaved > 0 && time.Since(c.savedAt) > saveEvery {
		c.unsaved, c.savedAt = 0, time.Now()
		if err := j.SaveGap(); err != nil {
			return false, err
		}
		return true, nil
	}
	switch {
	case c.queue.Unacked() >= copyAhead:
		return false, nil
	case gap.Dirty > 0:
		return true, c.announce()
	case !c.copy.complete() || gap.Marker > cur.Acked():
		return false, nil
	}
	return false, c.mark(gap)
}

// connected returns the open stream, or the zero value if there is none whose receiver knows of the gap.
func (c *overflow) connected() streamID {
	if s := c.contact.sending(); s != nil {
		if st := s.Status(); st.Connected && st.Gap {
			return streamID{s, st.Connects}
		}
	}
	return streamID{}
}

// fold gives up everything that is not shipped, after the journal has become full
// once more: what is overwritten meanwhile is shipped once.
func (c *overflow) fold(cur *journal.Cursor) error {
	if err := cur.GiveUp(c.journal.Head().LSN); err != nil {
		return err
	}
	if gap, ok := c.journal.Gap(); ok {
		if err := c.beginRound(gap); err != nil {
			return err
		}
		c.log.Info("the journal overflowed again while replication was catching up", "up_to", gap.UpTo, "bytes", gap.Dirty)
	}
	return nil
}

// beginRound starts the catch-up again after everything unshipped was given up. That may have
// included a disk's new size, and the earlier copy records, whose blocks are dirty again.
func (c *overflow) beginRound(gap journal.Gap) error {
	if err := c.growth.repeat(c.contact.heard().welcome); err != nil {
		return err
	}
	c.serial, c.queue = gap.Serial, diskcopy.NewQueue(diskcopy.Options{Append: c.disks.AppendControl, Acked: c.shipped}, diskcopy.Progress{})
	return nil
}

// announce appends copy records for the first dirty blocks. They leave the map
// before: if they are given up once more, that puts them back.
func (c *overflow) announce() error {
	j := c.journal
	var ws []redoubt.Write
	bytes := uint64(0)
	for _, d := range c.authority.identity().Gone { // no point will have what these lack
		j.Announced(d.ID, redoubt.Extent{Len: d.Size})
	}
	for _, d := range c.authority.identity().Disks {
		from := uint64(0)
		var dirty []redoubt.Extent
		for len(ws)+len(dirty) < diskcopy.BatchRecords && bytes < announceBytes {
			e, ok := j.NextDirty(d.ID, from, copyExtent)
			if !ok {
				break
			}
			from = e.End()
			j.Announced(d.ID, e)
			if e.Off >= d.Size {
				continue
			}
			e.Len = min(e.Len, d.Size-e.Off)
			dirty, bytes = append(dirty, e), bytes+e.Len
		}
		// This follows Announced, because until then the sender leaves out new writes to these blocks.
		for _, e := range c.dropped.Narrow(d.ID, dirty) {
			ws = append(ws, redoubt.Write{Disk: d.ID, Kind: redoubt.KindCopy, Extent: e})
		}
	}
	if len(ws) == 0 {
		return nil
	}
	if err := c.queue.Push(ws); err != nil {
		for i := range ws {
			j.Unannounced(ws[i].Disk, ws[i].Extent)
		}
		return err
	}
	c.unsaved += bytes
	return nil
}

// mark appends the record that ends the gap. Before it, disks that leave say so once more: that may
// have been given up with their last writes, which announce has dropped.
func (c *overflow) mark(gap journal.Gap) error {
	for _, d := range c.authority.identity().leaving() {
		if err := c.disks.AppendControl(leaveRecord(d)); err != nil {
			return err
		}
	}
	baseline, err := c.queue.Baseline()
	if err == nil {
		c.journal.Mark(baseline, gap.Serial)
	}
	return err
}
