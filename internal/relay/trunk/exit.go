package trunk

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/slab"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
	"github.com/redoubt-dr/redoubt/ship"
)

const (
	// maxLanes is for all relays of a gateway. Each lane is a connection to an owner, which
	// allows one node 1,024: Raft must not be shut out.
	maxLanes = 960
	// maxWarrants bounds the bytes of a relay's warrants that wait for an answer.
	maxWarrants = 16 << 20
	// stuckFor is how long an owner may leave a delta untaken before its lane gives its part of the window back.
	stuckFor = time.Minute
)

// exit is the gateway's end of a lane: it gathers pieces to deltas and hands them to the owner.
type exit struct {
	in     *inbound
	id     uint64
	ctx    context.Context
	cancel context.CancelCauseFunc

	accepted bool
	host     string // that the warrant names, once it is accepted
	claiming bool
	partial  flatDelta
	complete []flatDelta
	arrived  signal // complete has grown
	held     int    // of the window
	current  report
	reported *report
}

// flatDelta is seal, outline and data.
type flatDelta struct {
	data          []byte
	size, entries int
}

func (in *inbound) open(f *wire.Fields) error {
	x := &exit{in: in, id: f.Uvarint()}
	warrant := bytes.Clone(f.Rest)
	var taken, crowded bool
	in.locked(func() { taken, crowded = in.exits[x.id] != nil, in.warrants > maxWarrants })
	if taken || f.Err() != nil {
		return wire.BadFrame("the relay sent an invalid request to open stream %d", x.id)
	}
	if in.g.lanes.Add(1) > maxLanes || crowded {
		x.end(&redoubt.Error{Op: "open a stream from a relay", Err: fmt.Errorf("the node already receives too many groups from relays: %w", redoubt.ErrUnavailable),
			Hint: "spread the hosts over several relays, and list a different node first in each relay's relay.targets"})
		return nil
	}
	x.ctx, x.cancel = context.WithCancelCause(in.ctx)
	in.locked(func() { in.exits[x.id], in.warrants = x, in.warrants+len(warrant) })
	in.workers.Go(func() {
		x.cancel(x.deliver(warrant))
		x.end(context.Cause(x.ctx))
	})
	return nil
}

// end lets go of everything, and then tells the relay.
func (x *exit) end(why error) {
	x.in.g.lanes.Add(-1)
	x.in.locked(func() {
		x.in.held -= x.held
		delete(x.in.exits, x.id)
	})
	x.in.write(laneFrame(frameEnd, x.id, wire.EncodeError(why)))
}

func (x *exit) acked(committed, whole redoubt.LSN) {
	x.in.locked(func() { x.current.committed, x.current.whole = committed, min(whole, committed) })
}

// gather takes a piece. The caller holds the lock.
func (x *exit) gather(data []byte) error {
	p := &x.partial
	if p.size == 0 {
		f := wire.Fields{Rest: data}
		p.size, p.entries = f.Int(maxWeight), f.Int(ship.MaxEntries)
		w := weight(p.size, p.entries)
		if f.Err() != nil || p.size == 0 || w > maxWeight || x.in.held+w > window {
			return wire.BadFrame("the relay sent a batch of writes that is malformed or exceeds the node's receive buffer")
		}
		x.held, x.in.held = x.held+w, x.in.held+w
		p.data, data = slab.Get(p.size)[:0], f.Rest
	}
	if len(p.data)+len(data) > p.size {
		return wire.BadFrame("the relay sent more data than it announced for a batch of writes")
	}
	if p.data = append(p.data, data...); len(p.data) == p.size {
		x.complete, *p = append(x.complete, *p), flatDelta{}
		x.arrived.raise()
	}
	return nil
}

// deliver returns why the lane ends.
func (x *exit) deliver(warrant []byte) error {
	in := x.in
	var to *ship.Delivery
	w, err := ship.ParseWarrant(warrant)
	if err == nil {
		to, err = ship.Deliver(x.ctx, in.g.o.Dial, in.g.o.Self, warrant, x.acked)
	}
	in.locked(func() { in.warrants -= len(warrant) })
	if err != nil {
		return err
	}
	in.workers.Go(func() {
		<-to.Done()
		x.cancel(to.Err())
	})
	in.locked(func() {
		x.accepted, x.host, in.trusted = true, w.Source, true
		x.current.committed, x.current.shared = to.Committed(), in.g.o.SharesLink(x.host)
	})
	in.reportNow.Ring()
	for {
		var batch []flatDelta
		err := x.arrived.await(x.ctx, &in.mu, func() bool {
			batch, x.complete = x.complete, nil
			return len(batch) > 0
		})
		for i := 0; i < len(batch) && err == nil; i++ {
			err = x.sendToOwner(to, w.Group, &batch[i])
		}
		if err != nil {
			return err
		}
	}
}

func (x *exit) sendToOwner(to *ship.Delivery, group redoubt.GroupID, p *flatDelta) error {
	f := wire.Fields{Rest: p.data}
	seal := bytes.Clone(f.Bytes(f.Int(maxPiece)))
	c := x.in.g.compressors.Get().(*ship.Compressor)
	d, err := ship.Rebuild(group, p.entries, f.Rest, c)
	x.in.g.compressors.Put(c)
	slab.Put(p.data)
	if p.data = nil; err != nil {
		return err
	}
	if len(seal) == ship.SealLen+ship.LinkLen {
		d.SetLink([ship.LinkLen]byte(seal[ship.SealLen:]))
		seal = seal[:ship.SealLen]
	}
	defer time.AfterFunc(stuckFor, func() {
		x.cancel(fmt.Errorf("the node that owns the group has accepted no writes for %s: %w", stuckFor, redoubt.ErrUnavailable))
	}).Stop()
	if err := to.Send(d, seal); err != nil {
		return err
	}
	x.in.locked(func() {
		w := weight(p.size, p.entries)
		x.held, x.in.held, x.current.freed = x.held-w, x.in.held-w, x.current.freed+w
		// Below this no lane waits for the window.
		if x.in.unreported += w; x.in.held+x.in.unreported >= window/32 {
			x.in.reportNow.Ring()
		}
	})
	return nil
}
