// Package trunk carries the sealed deltas of all groups of a relay over one connection to any
// node of the secondary site, the Gateway, which delivers each to its group's owner. Blocks
// that went before are not sent again, the rest is compressed, and hosts share the link
// fairly. Nothing here is durable or trusted: seals are checked behind it.
// See DESIGN.md and docs/internals/formats/trunk.md.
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
	"github.com/redoubt-dr/redoubt/internal/base/complaint"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/throttle"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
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
	for pause := redial; ; pause = min(2*pause, 4*redial) {
		c, err := t.connect(ctx)
		if err == nil {
			t.o.Logger.Info("the relay has reached the secondary site", "gateway", c.addr)
			pause, err = redial, t.carry(ctx, c)
		}
		t.locked(func() { t.status.Err = err })
		if uptime.Sleep(ctx, pause) != nil {
			return
		}
		causes.Warn(t.o.Logger, time.Now(), "", "the relay cannot deliver to the secondary site", "err", err, "hint", redoubt.Hint(err))
	}
}

// carry offers a connection to lanes until it breaks.
func (t *Trunk) carry(ctx context.Context, c connection) error {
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
		return nil, &redoubt.Error{Op: "deliver", Object: string(r.Group), Err: fmt.Errorf("its warrant or the name of its host is too long: %w", redoubt.ErrInvalid)}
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
