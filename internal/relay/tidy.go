package relay

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// idleBeats is after how long without a delta a spool's last file is closed, so that it can go.
const idleBeats = 10

// keepTidy deletes what the secondary has, and watches the rest grow.
func (r *Relay) keepTidy() {
	for tick := time.Tick(beat); ; {
		select {
		case <-r.ctx.Done():
			return
		case <-r.untidy:
		case <-tick:
			r.measure()
		}
		all, short := r.all(), r.short()
		for _, a := range all {
			if err := errors.Join(a.trim(short), a.closeIfSettled(all)); err != nil {
				a.warn("the relay cannot delete spool files that it has delivered", err)
			}
		}
		r.locked(r.wake)
	}
}

func (r *Relay) measure() {
	var bytes int64
	for _, a := range r.all() {
		s := a.snapshot()
		if piled := a.recent.add(a.spool.Backlog(s.committed), s.received); !s.stranded {
			bytes += piled
		}
	}
	r.locked(func() { r.trend.add(r.o.Now(), bytes) })
}

// trim keeps what is committed but not fully redundant, unless room is short or the host is gone.
func (a *account) trim(short bool) (err error) {
	if !a.trimming.TryLock() {
		return nil
	}
	defer a.trimming.Unlock()
	defer a.r.locked(a.recount)
	s := a.snapshot()
	upTo := s.whole
	if short || !s.connected() {
		upTo = s.committed
	}
	if !a.holds(upTo) && (short || a.recent.idle >= idleBeats) {
		if err = a.spool.Rest(); err != nil && s.connected() {
			s.hangUp(err)
		}
	}
	return errors.Join(err, a.spool.Trim(upTo), a.spool.Void(uint64(s.terms.Void)))
}

func (a *account) holds(after redoubt.LSN) bool {
	next, _ := a.spool.Next(after)
	return next != 0
}

// closeIfSettled closes an empty account, unless its host may yet ask how far it was delivered.
func (a *account) closeIfSettled(all []*account) error {
	select {
	case a.seat <- struct{}{}:
		defer func() { <-a.seat }()
	default:
		return nil
	}
	succeeds := func(b *account) bool { return b.host == a.host && b.Group == a.Group && b.snapshot().connected() }
	if s := a.snapshot(); a.spool.Size() == 0 && (s.terms.Committed >= s.committed || slices.ContainsFunc(all, succeeds)) {
		return a.remove()
	}
	return nil
}

// remove deletes the spool and closes the account. The caller has the seat.
func (a *account) remove() error {
	if a.ctx.Err() != nil {
		return nil
	}
	err := a.spool.Drop()
	a.r.locked(func() {
		if a.recount(); err == nil {
			delete(a.r.accounts, a.key)
			a.usage.accounts--
			a.close()
		}
	})
	return err
}

// Drop deletes the stranded spools of a group, or if it has none, its other ones. It returns their
// bytes. Without force it refuses if they may be the only copy of writes.
func (r *Relay) Drop(host, group string, force bool) (bytes int64, err error) {
	refuse := func(err error, hint string) (int64, error) {
		return 0, &redoubt.Error{Op: "delete the spool of", Object: host + "/" + group, Err: err, Hint: hint}
	}
	doomed := slices.DeleteFunc(r.all(), func(a *account) bool { return a.host != host || string(a.Group) != group })
	if stranded := slices.DeleteFunc(slices.Clone(doomed), func(a *account) bool { return !a.snapshot().stranded }); len(stranded) > 0 {
		doomed = stranded
	}
	if len(doomed) == 0 {
		return refuse(redoubt.ErrNotFound, "run redoubt relay list to see the spools")
	}
	for _, a := range doomed {
		if s := a.snapshot(); !force && a.holds(s.committed) && (!s.connected() || s.terms.Entrusted > s.committed) {
			return refuse(fmt.Errorf("the spool may hold the only copy of the writes after position %d:%d: %w", a.Epoch, s.committed, redoubt.ErrState),
				"use --force to delete these writes anyway; their recovery points are then lost")
		}
	}
	for _, a := range doomed {
		a.unseat(fmt.Errorf("an operator has deleted the spool: %w", redoubt.ErrUnavailable))
		r.o.Logger.Warn("deleting a group's writes queued on this relay at an operator's request", "host", host, "group", group, "epoch", a.Epoch, "bytes", a.spool.Size())
		bytes += a.spool.Size()
		err = errors.Join(err, a.remove())
		<-a.seat
	}
	r.locked(r.wake)
	return bytes, err
}

// unseat hangs up on the host and takes its seat.
func (a *account) unseat(why error) {
	for {
		if s := a.snapshot(); s.connected() {
			s.hangUp(why)
		}
		select {
		case a.seat <- struct{}{}:
			return
		case <-time.After(beat):
		}
	}
}
