package ship

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/base/complaint"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// ReceiverOptions say where received deltas go.
type ReceiverOptions struct {
	Sink        Sink
	Logger      *slog.Logger
	MaxDelta    int           // encoded bytes of a delta that is accepted; default and most MaxDeltaSize
	Heartbeat   time.Duration // how often a sender hears that we live; default 1 s
	PeerTimeout time.Duration // a sender silent for so long is cut off; default 5 s
	// Troubles, if set, says what this site suffers from. Senders hear it with their
	// Hello, and within a heartbeat of a change.
	Troubles func() []Trouble
	// GroupTroubles, if set, says what one group suffers from at this site. Only a
	// sender whose stream was accepted hears it, within a heartbeat of a change.
	GroupTroubles func(redoubt.GroupID) []Trouble
	// Credentials say whose warrants count. Nil: no Delivery is taken.
	Credentials *pki.Credentials
}

// Receiver accepts senders and hands what they ship to its Sink, after it has
// checked who they are and that what they send is whole, in order and theirs.
//
// Forward, a peer of role source may speak for Hello.Source of its own name, and
// one of role target only if Welcome.Writer names it. Reverse, the peer must be
// of role target.
type Receiver struct {
	o   ReceiverOptions
	ctx context.Context
	end context.CancelFunc

	acceptor netmux.Acceptor
	shares   shares
	causes   complaint.Causes // of streams that ended: a sender comes again every second

	mu       sync.Mutex
	sessions map[streamKey]*inbound
}

// streamKey tells apart the streams that may be open at once. A second one of
// the same key is the same sender come back: it ends the first. Another host of
// the same certificate, such as a copy of a virtual machine, has another uuid or
// another life, and ends nothing: the sink decides.
type streamKey struct {
	group   redoubt.GroupID
	uuid    string
	life    string
	reverse bool
	peer    pki.Identity
}

// NewReceiver returns a receiver that does nothing until Serve.
func NewReceiver(o ReceiverOptions) *Receiver {
	if o.MaxDelta <= 0 || o.MaxDelta > MaxDeltaSize {
		o.MaxDelta = MaxDeltaSize
	}
	o.Heartbeat = cmp.Or(max(o.Heartbeat, 0), defaultHeartbeat)
	o.PeerTimeout = cmp.Or(max(o.PeerTimeout, 0), defaultPeerTimeout)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	ctx, end := context.WithCancel(context.Background())
	return &Receiver{o: o, ctx: ctx, end: end, shares: shares{of: map[pki.Identity]*share{}}, sessions: map[streamKey]*inbound{}}
}

// Serve accepts until l or the receiver is closed, then returns nil. Connections
// must have Identity() pki.Identity, as netmux.Conn has.
func (r *Receiver) Serve(l net.Listener) error {
	return r.acceptor.Serve("accept replication connections", l, r.serve)
}

// Close closes listeners and connections and waits until every Stream is closed.
func (r *Receiver) Close() error {
	r.acceptor.Close()
	r.end()
	r.acceptor.Wait()
	return nil
}

func (r *Receiver) serve(c net.Conn, peer pki.Identity) {
	defer c.Close()
	in := &inbound{r: r, conn: newConn(c, answerTimeout), peer: peer, ended: make(chan struct{}), ackable: bell.New()}
	in.ctx, in.end = context.WithCancelCause(r.ctx)
	defer close(in.ended)
	defer in.end(nil)
	err := in.run()
	if err == nil || errors.Is(err, errPeerLeft) {
		r.o.Logger.Debug("the sender closed the replication connection", "peer", peer.String(), "group", in.hello.Group)
		return
	}
	closing := r.ctx.Err() != nil && errors.Is(err, context.Canceled)
	switch {
	case in.hello.Inquires() && errors.Is(err, redoubt.ErrNotFound):
		r.o.Logger.Debug("a host asked about a group that does not exist", "peer", peer.String(), "group", in.hello.Group)
	case closing || complaint.IsExpected(err):
		r.o.Logger.Info("incoming replication connection ended", "peer", peer.String(), "group", in.hello.Group, "reason", err)
	default:
		r.causes.Warn(r.o.Logger, time.Now(), peer.String()+" "+string(in.hello.Group)+" "+causeOf(err), "incoming replication connection failed", "peer", peer.String(), "addr", c.RemoteAddr().String(), "group", in.hello.Group, "err", err, "hint", redoubt.Hint(err))
	}
	in.sendFinalError(err)
}

// supersede registers in and ends an earlier stream of the same sender, which
// is half-open or being given up: it waits until that one's Stream is closed.
func (r *Receiver) supersede(in *inbound, k streamKey) error {
	for {
		r.mu.Lock()
		old := r.sessions[k]
		if old == nil {
			r.sessions[k] = in
			r.mu.Unlock()
			return nil
		}
		r.mu.Unlock()
		old.end(errSuperseded)
		select {
		case <-old.released:
		case <-in.ctx.Done():
			return context.Cause(in.ctx)
		}
	}
}

func (r *Receiver) release(in *inbound, k streamKey) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.sessions[k] == in {
		delete(r.sessions, k)
		close(in.released)
	}
}

var (
	errSuperseded = errors.New("a new connection from the same sender has replaced this one")
	errPeerLeft   = errors.New("the sender closed the connection")
)
