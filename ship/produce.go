package ship

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// parcel is a delta and how far the journal must be durable before it may leave.
type parcel struct {
	delta  *Delta
	parts  [][]byte // its encoding
	syncTo redoubt.LSN
	b      *Builder // has the parts' memory
}

// While a delta is open, the producer pauses between two looks at the journal. Each look costs the
// writers a wake-up, so the pause grows until it yields about lookBytes. It must not grow further:
// the writers' memory is soon reused, and the records would have to be read back from the journal.
const (
	minPause  = 2 * time.Millisecond
	maxPause  = 32 * time.Millisecond
	lookBytes = 512 << 10
)

// readBytes are read from the journal at a time, so that they are still in the CPU's cache when they are encoded.
const readBytes = 256 << 10

// nextPause returns the pause that follows one during which n bytes were written.
func nextPause(pause time.Duration, n int) time.Duration {
	return min(max(pause*lookBytes/time.Duration(max(n, lookBytes/2)), minPause), maxPause)
}

// produce makes deltas from start on, as the window allows.
func (x *session) produce(start redoubt.LSN, made chan<- parcel) error {
	p := &producer{x: x, next: start}
	defer p.letGo()
	x.s.o.Offer.offer(nil, start)
	defer x.s.o.Offer.offer(nil, 0)
	defer x.s.o.Reuse.decline()
	for {
		select {
		case <-x.free:
		case <-x.ctx.Done():
			return context.Cause(x.ctx)
		}
		out, err := p.reuseOrBuild()
		if err != nil {
			if x.ctx.Err() != nil {
				return context.Cause(x.ctx)
			}
			if errors.Is(err, redoubt.ErrCorrupt) {
				x.s.update(func(st *SenderStatus) { st.Damage = err })
			}
			return err
		}
		x.s.o.Offer.offer(&out, p.next)
		select {
		case made <- out:
		case <-x.ctx.Done():
			out.b.release()
			return context.Cause(x.ctx)
		}
	}
}

// producer reads the journal in order.
type producer struct {
	x       *session
	next    redoubt.LSN
	pending []redoubt.Write // read and not yet in a delta
	room    []redoubt.Write // where pending lies
	done    func()          // gives the memory of pending back
	hot     bool            // that memory is a writer's, who may wait for it
	last    time.Time       // when the last delta was made
	pause   time.Duration   // between the last two looks at the journal
	lagging bool            // the last delta was reused, and its writes were old
}

// delta waits for a record and returns a delta that begins with it. It is closed
// when it is full, when it ends a copy, or when MaxDelay has passed since the delta
// before: so an idle group's write leaves at once, and a busy group's writes leave together.
// If it begins before boundary, it also ends before it.
func (p *producer) delta(boundary redoubt.LSN) (parcel, error) {
	s := p.x.s
	codec, most := s.nextDelta()
	s.comp.SetCodec(codec)
	b := NewBuilder(p.x.hello.Group, p.x.hello.Epoch, s.comp)
	if p.x.to != nil {
		b.hash, most = newContentHash(), p.x.to.most()
	}
	var syncTo redoubt.LSN
	atBoundary := func() bool { return p.next == boundary && b.Next() != 0 }
	due := p.last.Add(s.o.MaxDelay)
	// A backlog fills the delta without pauses, even if the delta is overdue.
	backlog, backlogDue := s.o.Journal.Head().LSN, time.Now().Add(s.o.MaxDelay)
	for {
		before := b.RawLen()
		if err := p.leap(b); err != nil {
			return parcel{}, err
		}
		if err := p.fill(b, most); p.overtaken(err) {
			continue
		} else if err != nil {
			return parcel{}, err
		}
		for len(p.pending) > 0 {
			w := &p.pending[0]
			if t := s.o.Journal.TimeOf(w.LSN, w.Time); t != w.Time {
				// The later record that corrects the time must survive a power cut: see JournalFingerprint.
				w.Time, syncTo = t, max(syncTo, s.o.Journal.Head().LSN)
			}
			if endedCut := p.x.hello.Cuts && b.d.Baseline != 0; endedCut || atBoundary() || full(b, w, most) {
				break
			}
			if w.LSN != p.next {
				return parcel{}, &redoubt.Error{Op: "read journal", Object: w.LSN.String(), Err: fmt.Errorf("the journal returned a different record than the expected LSN %d: %w", p.next, redoubt.ErrGap)}
			}
			to, err := p.add(b, w)
			if err != nil {
				return parcel{}, err
			}
			syncTo = max(syncTo, to, w.LSN)
			p.next++
			p.pending[0] = redoubt.Write{} // lets its data go
			p.pending = p.pending[1:]
		}
		syncTo = max(syncTo, p.next-1) // what was left out counts, too
		more := len(p.pending) > 0
		if !more || p.hot {
			p.letGo()
		}
		if endsCopy := b.d.Baseline != 0; more || endsCopy || atBoundary() || b.weight() >= most {
			break
		}
		now := time.Now()
		if behind := p.next <= backlog || !p.hot && b.RawLen()-before >= readBytes/2; behind && now.Before(backlogDue) {
			continue
		}
		if !now.Before(due) {
			break
		}
		p.pause = nextPause(p.pause, b.RawLen()-before)
		if err := p.gather(due); err != nil {
			return parcel{}, err
		}
	}
	if err := p.checkEpoch(); err != nil {
		return parcel{}, err
	}
	p.last = time.Now()
	if p.x.to != nil {
		b.d.previous = s.fingerprint(&p.x.hello, b.d.First-1)
	}
	d, parts, err := b.finish()
	return parcel{d, parts, syncTo, b}, err
}

// checkEpoch returns nil if the records that were read so far belong to the session's epoch.
func (p *producer) checkEpoch() error {
	if e := p.x.s.o.Journal.Epoch(); e != p.x.hello.Epoch {
		return &redoubt.Error{Op: "replicate", Err: fmt.Errorf("the group's epoch changed to %d: %w", e, redoubt.ErrUnavailable)}
	}
	return nil
}

// back is how far the time of a write lies behind that of the one before it when
// the clock was set back. Times in a delta never fall, so another one begins there,
// and the receiver learns the time as it is.
const back = time.Second

// full reports whether w must wait for the next delta. The first record always fits.
func full(b *Builder, w *redoubt.Write, most int) bool {
	if b.Next() == 0 {
		return false
	}
	if w.Time < b.d.LastTime-int64(back) {
		return true
	}
	n := len(w.Data)
	if w.Kind == redoubt.KindCopy && n == 0 {
		n = int(min(w.Extent.Len, maxCopy))
	}
	return b.weight()+n > most || b.Entries() >= maxEntriesPerDelta
}

// fill reads records if none are pending. It waits for one only as long as b is
// empty.
func (p *producer) fill(b *Builder, most int) error {
	if len(p.pending) > 0 {
		return nil
	}
	s := p.x.s
	if b.Next() == 0 {
		if err := p.awaitRecord(); err != nil {
			return err
		}
	} else if s.o.Journal.Head().LSN < p.next {
		return nil
	}
	want := max(64<<10, most-b.weight())
	var ws []redoubt.Write
	var done func()
	if s.o.Recent != nil {
		ws, done = s.o.Recent.Recent(p.room, p.next, want)
	}
	hot := done != nil
	if !hot {
		var err error
		if ws, done, err = p.x.cur.Lend(p.room, p.next, min(want, readBytes)); err != nil {
			return fmt.Errorf("%w: %w", errJournal, err)
		}
	}
	p.room, p.pending, p.done, p.hot = ws, ws, done, hot
	return nil
}

// awaitRecord returns when the journal has the next record.
func (p *producer) awaitRecord() error {
	j := p.x.s.o.Journal
	if j.Head().LSN < p.next {
		p.room = nil // there may be a thousand groups that rest
	}
	if err := j.Wait(p.x.ctx, p.next-1); err != nil {
		return fmt.Errorf("%w: %w", errJournal, err)
	}
	return nil
}

// letGo gives the memory of pending back. What of it is in no delta yet is asked
// for again.
func (p *producer) letGo() {
	if p.done != nil {
		clear(p.pending) // lets its data go
		p.done()
		p.done, p.pending = nil, nil
	}
}

// gather waits for more records, until due.
func (p *producer) gather(due time.Time) error {
	wait := min(p.pause, time.Until(due))
	if wait > 0 {
		if err := uptime.Sleep(p.x.ctx, wait); err != nil {
			return err
		}
	}
	if p.x.s.o.Journal.Head().LSN >= p.next {
		return nil
	}
	ctx, cancel := context.WithDeadline(p.x.ctx, due)
	defer cancel()
	err := p.x.s.o.Journal.Wait(ctx, p.next-1)
	if err != nil && (p.x.ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded)) {
		return fmt.Errorf("%w: %w", errJournal, err)
	}
	return nil
}

// secure hands a delta on as soon as the journal cannot lose what is in it.
func (x *session) secure(made <-chan parcel, safe chan<- parcel) error {
	return x.each(made, func(p parcel) error {
		if err := x.s.o.Journal.Sync(x.ctx, p.syncTo); err != nil {
			p.b.release()
			return fmt.Errorf("%w: %w", errJournal, err)
		}
		select {
		case safe <- p:
			return nil
		case <-x.ctx.Done():
			p.b.release()
			return context.Cause(x.ctx)
		}
	})
}

// ship sends what is safe in the journal.
func (x *session) ship(safe <-chan parcel) error { return x.each(safe, x.send) }

// each calls fn for what comes, until the session ends or fn fails.
func (x *session) each(in <-chan parcel, fn func(parcel) error) error {
	for {
		select {
		case p := <-in:
			if err := fn(p); err != nil {
				return err
			}
		case <-x.ctx.Done():
			return context.Cause(x.ctx)
		}
	}
}

// send ships one delta.
func (x *session) send(p parcel) error {
	defer p.b.release()
	s, d := x.s, p.delta
	s.mu.Lock()
	free := x.conn == nil // no ack holds such a run back, and an earlier one may be ahead of it
	if free && len(s.inflight) >= maxInflight {
		s.inflight = thinOut(s.inflight)
	}
	if !free || d.Last > s.st.Acked.LSN {
		s.inflight = append(s.inflight, shipped{d.Last, d.FirstTime, d.LastTime})
	}
	s.st.Deltas++
	s.st.Baseline = cmp.Or(s.st.Baseline, d.Baseline)
	s.st.BytesWire += uint64(d.Size())
	s.st.BytesRaw += uint64(d.RawLen())
	s.mu.Unlock()
	if s.o.OnSend != nil {
		s.o.OnSend(d.Last)
	}
	if free {
		x.free <- struct{}{}
	}
	if x.to != nil {
		return x.to.put(x.ctx, p)
	}
	begin := time.Now()
	if err := x.writeDelta(directorySum(d.raw, d.blocks), p.parts); err != nil {
		return err
	}
	s.meter.wrote(d.Size(), time.Since(begin))
	return nil
}
