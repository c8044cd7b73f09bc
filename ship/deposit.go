package ship

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/journal"
)

// maxDeposit is the MaxDelta of a deposit: the link behind a relay may be slow, and is shared.
const maxDeposit = 1 << 20

// depositor takes the deltas of one run to relays, in place of a session's connection.
type depositor struct {
	way    *way
	lines  []*line
	depots []Depot // of lines
	run    Run
	start  redoubt.LSN // of a free run; 0: it is bound to a connection
	signer []byte      // the host's certificate when the run began
	sealer *Sealer
}

func (y *way) newDepositor(lines []*line, run Run, start redoubt.LSN) *depositor {
	d := &depositor{way: y, lines: lines, run: run, start: start, signer: y.certificate()}
	for _, l := range lines {
		d.depots = append(d.depots, l.depot)
	}
	return d
}

func (y *way) certificate() []byte { return y.o.Credentials.Certificate().Certificate[0] }

// serves reports whether d goes to just these lines, as they are now, and under the host's present certificate.
func (d *depositor) serves(lines []*line) bool {
	return slices.EqualFunc(lines, d.depots, func(l *line, at Depot) bool { return l.depot == at }) && bytes.Equal(d.signer, d.way.certificate())
}

func (d *depositor) begin(ctx context.Context, h Hello, start redoubt.LSN) error {
	w, sealer, err := NewWarrant(d.way.o.Credentials, h, d.run, start)
	if err != nil {
		return err
	}
	d.sealer = sealer
	d.way.s.o.Logger.Info("sending writes through a relay", "relay", d.lines[0].name, "copies", len(d.lines), "run", d.run, "from", start)
	return d.each(func(at Depot) error { return at.Begin(ctx, w) })
}

func (d *depositor) put(ctx context.Context, p parcel) error {
	s := Sealed{First: p.delta.First, Last: p.delta.Last, FirstTime: p.delta.FirstTime, LastTime: p.delta.LastTime,
		Parts: p.parts, Seal: ed25519.Sign(d.sealer.key, p.b.hash.sum(p.delta))}
	err := d.each(func(at Depot) error { return at.Put(ctx, s) })
	if err == nil {
		d.way.deposited.Add(uint64(p.delta.Size()))
	}
	return err
}

func (d *depositor) each(fn func(Depot) error) error {
	for _, at := range d.depots {
		if err := fn(at); err != nil {
			_ = at.Close() // its line opens another
			return err
		}
	}
	return nil
}

// most is the size of the delta to come, as nextDelta has it.
func (d *depositor) most() int {
	most := min(d.way.s.o.MaxDelta, maxDeposit)
	if rate := d.way.o.Policy().Rate; rate > 0 {
		return int(min(int64(most), max(rate/2, blockTarget)))
	}
	return most
}

// freeRun deposits whether the secondary answers or not: a session without a connection.
func (s *Sender) freeRun(ctx context.Context, d *depositor, h Hello) *session {
	x := &session{s: s, cur: d.way.cur, hello: h, to: d, points: true, free: make(chan struct{}, s.o.Window)}
	x.ctx, x.end = context.WithCancelCause(ctx)
	s.rewind(x.cur, d.start)
	x.spawn(func() error { return x.build(d.start) })
	return x
}

// rewind makes inflight end before start: it tells the age of writes that the journal has let go.
func (s *Sender) rewind(cur *journal.Cursor, start redoubt.LSN) {
	gap, _ := s.o.Journal.Gap()
	oldest := gap.Since
	if ws, err := cur.Read(cur.Acked()+1, 1); err == nil && len(ws) > 0 {
		oldest = ws[0].Time
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inflight = slices.DeleteFunc(s.inflight, func(d shipped) bool { return d.last >= start })
	if n := len(s.inflight); n > 0 {
		s.inflight[n-1].last = start - 1 // no write before start is without an age
	} else if start-1 > s.st.Acked.LSN {
		s.inflight = []shipped{{start - 1, oldest, oldest}}
	}
}

// maxInflight bounds the deltas whose times are remembered: relays hold days of them.
const maxInflight = 4096

// thinOut joins neighbours that are close in time, so that at most about half are left.
func thinOut(all []shipped) []shipped {
	var total int64
	for i := range all[1:] {
		total += max(0, all[i+1].firstTime-all[i].firstTime)
	}
	out := all[:1]
	for _, d := range all[1:] {
		if last := &out[len(out)-1]; d.firstTime-last.firstTime <= total/(maxInflight/2) {
			last.last, last.lastTime = d.last, d.lastTime
		} else {
			out = append(out, d)
		}
	}
	return out
}
