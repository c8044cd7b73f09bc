// Package trunk carries the sealed deltas of all groups of a relay over one connection to a node
// of the secondary site, the Gateway, which delivers each delta to its group's owner.
// See DESIGN.md and docs/internals/formats/trunk.md.
//
// # Protocol
//
//  1. Hello and welcome agree on the ring: the gateway's cache of recent 4 KiB blocks, of which
//     the relay keeps an index. If the relay does not know the gateway's ring, a new one starts.
//  2. The relay opens a lane for a run by sending its warrant, the signed stream header. The
//     gateway passes that to the group's owner; its first report accepts the lane.
//  3. The relay reserves a delta's weight in the window and cuts the delta into pieces. Hosts take
//     turns. At its turn a piece has known blocks replaced by references, and is compressed.
//  4. The gateway rebuilds the delta and sends it to the owner. Its reports return the weight
//     and carry the committed position.
//  5. An end frame closes a lane and frees all of its weight. All lanes end with the connection.
//
// # Invariants
//
//   - Nothing here is durable or trusted. The owner checks the seal of every delta.
//   - Both ends add the same blocks to the ring in the same order. So the gateway unpacks every
//     piece, even one of a lane that has ended.
//   - The window bounds the gateway's memory, so its reader never waits for a lane.
//   - The gateway accepts no piece before an owner has accepted one of the relay's warrants.
//   - A failed connection is only redoubt.ErrUnavailable to its lanes, never a refusal of deltas.
package trunk

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/backoff"
	"github.com/redoubt-dr/redoubt/internal/base/complaint"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/throttle"
	"github.com/redoubt-dr/redoubt/ship"
)

// Options say where a Trunk leads.
type Options struct {
	Dial    func(ctx context.Context, addr string) (net.Conn, error)
	Targets func() []string   // nodes of the secondary site
	Limit   throttle.Schedule // for all lanes together
	// NewShare, if set, makes a host's share of its site's link, which asks by call.
	NewShare func(call rpc.CallFunc) Share
	Silence  time.Duration // a gateway that says nothing for so long is gone; default 6 s
	Logger   *slog.Logger
	Now      func() time.Time // for Limit and Status
}

// Status is a snapshot of a Trunk. Bytes are counted since New.
type Status struct {
	Gateway   string // address of the present or last one
	Connected bool
	Since     time.Time // when Connected last changed
	Err       error     // why it is not connected
	Offered   int64     // bytes of deltas as their sources encoded them
	Raw       int64     // the same, inflated
	Shared    int64     // of Raw, what was left out because the gateway had it
	Sent      int64     // on the wire, with the headers of TLS, TCP, IPv4 and Ethernet
	Limit     int64     // bytes a second at present; 0: none
}

// Trunk is the relay's end. Its methods may be called concurrently.
type Trunk struct {
	o     Options
	index index // belongs to Run

	mu      sync.Mutex // also guards the session, its hosts and lanes
	session *session   // nil while there is no connection
	changed signal     // session has
	status  Status
}

// New returns a trunk that does nothing until Run.
func New(o Options) *Trunk {
	o.Logger, o.Silence = cmp.Or(o.Logger, slog.New(slog.DiscardHandler)), cmp.Or(o.Silence, 6*time.Second)
	if o.Now == nil {
		o.Now = time.Now
	}
	return &Trunk{o: o, status: Status{Since: o.Now()}}
}

// redial is the pause between two attempts to connect.
const redial = 250 * time.Millisecond

// Run keeps the trunk connected until ctx is done.
func (t *Trunk) Run(ctx context.Context) {
	var causes complaint.Causes
	for delay := (backoff.Delay{Min: redial, Max: 4 * redial}); ; {
		c, err := t.connect(ctx)
		if err == nil {
			t.o.Logger.Info("the relay has connected to the secondary site", "gateway", c.addr)
			delay.Reset()
			err = t.runSession(ctx, c)
		}
		t.locked(func() { t.status.Err = err })
		if delay.Wait(ctx) != nil {
			return
		}
		causes.Warn(t.o.Logger, time.Now(), "", "the relay cannot deliver writes to the secondary site", "err", err, "hint", redoubt.Hint(err))
	}
}

// runSession offers a connection to lanes until it breaks.
func (t *Trunk) runSession(ctx context.Context, c connection) error {
	t.index.resume(c.ring)
	s := newSession(ctx, t, c)
	use := func(s *session, err error) {
		t.locked(func() {
			t.session = s
			t.status.Gateway, t.status.Connected, t.status.Since, t.status.Err = c.addr, s != nil, t.o.Now(), err
			t.changed.raise()
		})
	}
	use(s, nil)
	err := s.run()
	use(nil, err)
	s.workers.Wait()
	return err
}

// Open waits for the link, and returns a lane when the group's owner has accepted the warrant.
// A refusal is the owner's error. ctx bounds the opening only.
func (t *Trunk) Open(ctx context.Context, r Route) (*Lane, error) {
	if len(r.Warrant) > ship.MaxWarrant || len(r.Host) > maxName {
		return nil, &redoubt.Error{Op: "deliver the writes of group", Object: string(r.Group), Err: fmt.Errorf("the host's name, or the signed header of its replication stream, is too long: %w", redoubt.ErrInvalid)}
	}
	var l *Lane
	err := t.changed.await(ctx, &t.mu, func() bool {
		if s := t.session; s != nil && s.ctx.Err() == nil {
			l = s.open(r)
		}
		return l != nil
	})
	if err != nil {
		return nil, err
	}
	select {
	case <-l.accepted:
		return l, nil
	case <-l.Done():
	case <-ctx.Done():
		l.fail(context.Cause(ctx))
	}
	return nil, l.Err()
}

// Status returns a snapshot.
func (t *Trunk) Status() (s Status) {
	t.locked(func() { s = t.status })
	s.Limit = t.limit()
	return s
}

func (t *Trunk) limit() int64 { return t.o.Limit.At(t.o.Now()) }

func (t *Trunk) locked(fn func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	fn()
}
