package source

import (
	"context"
	"errors"
	"sync"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
)

const joinKey = "join"

// newJoiner returns the copier of the disk that is being added. It copies as the
// first copy does, and ends with a record that says that the disk has joined, in
// place of a baseline: points are made of the other disks all the time.
func newJoiner(a *authority, contact *contact) *copier {
	c := &copier{core: a.core, authority: a, contact: contact, key: joinKey}
	c.lineup = func() []redoubt.Disk { return numbered(a.identity().Disks, c.snapshot().Disk) }
	return c
}

// load reads how far the copy was when the host went down.
func (c *copier) load() (err error) {
	c.state, _, err = loadCopyState(c.journal, c.key)
	return err
}

// begin forgets what was copied. Holes must be shipped as zeros if an epoch before may
// have shipped anything of the disk, by a copy or as a write: no comparison covers it.
func (c *copier) begin(id redoubt.DiskID, zeros bool) error {
	st := c.initial(numbered(c.authority.identity().Disks, id), zeros)
	st.Disk, st.Epoch = id, c.journal.Epoch()
	return c.reset(st)
}

// copyJoining goes on with the copy, and says at its end that the disk has joined.
func (ro *roster) copyJoining(ctx context.Context) error {
	c, cursor := ro.adds, ro.secondary()
	disks := c.lineup()
	if cursor == nil || len(disks) == 0 {
		return nil
	}
	st := c.snapshot()
	if st.Told == 0 {
		leave := ro.host.room.enter()
		q := c.newQueue(cursor)
		err := c.send(ctx, q)
		if err == nil {
			err = q.Drain(ctx)
		}
		leave()
		if err != nil {
			return err
		}
		crashpoint.Here("source.join.copied")
		if !ro.authority.identity().joins(disks[0].ID) {
			return nil // removed meanwhile
		}
		if err := errors.Join(ro.verify.inspect(), ro.verify.reportRead(disks[0].ID)); err != nil {
			return err
		}
		w := []redoubt.Write{{Disk: disks[0].ID, Kind: redoubt.KindJoin, Extent: redoubt.Extent{Off: disks[0].Size}}}
		if err := ro.disks.AppendControl(w); err != nil {
			return err
		}
		st.Told = w[0].LSN
		if err := c.tell(st.Told); err != nil {
			return err
		}
		crashpoint.Here("source.join.told")
	}
	if err := ro.confirm(ctx, st.Told); err != nil || !ro.authority.identity().joins(disks[0].ID) {
		return err
	}
	return c.tell(0) // the journal overflowed and gave the record up: again
}

// tell keeps where it was said that the disk has joined; 0: it is said again.
func (c *copier) tell(at redoubt.LSN) error {
	return c.update(func(st *copyState) {
		if st.Told = at; at != 0 {
			st.Copied = st.Total
		}
	})
}

// leaveKey holds where the journal says of which disk that it has left.
const leaveKey = "leave"

// toldLeaves is what was said in an epoch.
type toldLeaves struct {
	Epoch redoubt.Epoch                  `json:"epoch"`
	Told  map[redoubt.DiskID]redoubt.LSN `json:"told"`
}

// leaves has the journal say which disks have left.
type leaves struct {
	*core
	authority *authority
	mu        sync.Mutex // held while it is said
}

func (lv *leaves) told() (toldLeaves, error) {
	l, ok, err := loadState[toldLeaves](lv.core, leaveKey)
	if e := lv.journal.Epoch(); !ok || l.Epoch != e || l.Told == nil {
		l = toldLeaves{Epoch: e, Told: map[redoubt.DiskID]redoubt.LSN{}}
	}
	return l, err
}

// leaveRecord says that d has left.
func leaveRecord(d redoubt.Disk) []redoubt.Write {
	return []redoubt.Write{{Disk: d.ID, Kind: redoubt.KindLeave, Extent: redoubt.Extent{Off: d.Size}}}
}

// tell has the journal say which disks have left, if it has not in this epoch.
func (lv *leaves) tell() error {
	lv.mu.Lock()
	defer lv.mu.Unlock()
	l, err := lv.told()
	if err != nil {
		return err
	}
	for _, d := range lv.authority.identity().leaving() {
		if l.Told[d.ID] != 0 {
			continue
		}
		ws := leaveRecord(d)
		if err := lv.disks.AppendControl(ws); err != nil {
			return err
		}
		if err := lv.flush(ws[0].LSN); err != nil {
			return err
		}
		crashpoint.Here("source.remove.journaled")
		l.Told[d.ID] = ws[0].LSN
		if err := lv.putState(leaveKey, l); err != nil {
			return err
		}
	}
	return nil
}

// leave tells that disks have left until the secondary knows it: a journal
// that overflowed may have given up the record.
func (ro *roster) leave(ctx context.Context) error {
	l, err := ro.leaves.told()
	if err != nil {
		return err
	}
	id := ro.authority.identity()
	upTo := ro.journal.Head().LSN // a tail of before may say it already
	for _, d := range id.Leaving {
		if l.Told[d] == 0 {
			upTo = 0
		}
	}
	if upTo == 0 {
		if err := ro.leaves.tell(); err != nil {
			return err
		}
		upTo = ro.journal.Head().LSN
	}
	if err := ro.confirm(ctx, upTo); err != nil || len(ro.authority.identity().Leaving) == 0 {
		return err
	}
	return ro.putState(leaveKey, toldLeaves{}) // again
}
