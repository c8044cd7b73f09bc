package tunnel

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

const (
	beat     = time.Second // of a host's line; at this pace lists of nodes are looked at, too
	silence  = 4 * beat    // after which a host's line is dead
	patience = 10 * time.Second
	redial   = 250 * time.Millisecond

	maxMessage = 16 << 10
	maxNodes   = 32  // that are taken from a peer's list
	maxRings   = 256 // of one line that are answered at once

	voucherContext = "redoubt tunnel voucher 1"
)

// A connection begins with frameLine, frameConnect or frameAnswer. After the latter two it is a
// tunnel. On a line, frames of unknown types are skipped.
const (
	frameLine    uint8 = 1 // Nodes from the secondary's side; Voucher or Gone towards it
	frameConnect uint8 = 2 // Addr; the relay replies with frameAnswer
	frameRing    uint8 = 3 // on a line: Call; to a relay also Host and Addr
	frameAnswer  uint8 = 4 // Call, if it follows a ring; Refusal
)

// message is the body of every frame.
type message struct {
	Nodes   []string       `json:"nodes,omitempty"`
	Voucher *pki.Signature `json:"voucher,omitempty"`
	Gone    string         `json:"gone,omitempty"` // a host that has no line any more
	Addr    string         `json:"addr,omitempty"` // none: any node
	Host    string         `json:"host,omitempty"`
	Call    string         `json:"call,omitempty"` // a secret that the answer repeats
	Refusal string         `json:"refusal,omitempty"`
}

// answer returns the body of a frameAnswer.
func answer(call string, refusal error) message {
	if refusal != nil {
		return message{Call: call, Refusal: fmt.Sprintf("%.1000s", refusal)}
	}
	return message{Call: call}
}

func (m message) refusal() error {
	if m.Refusal == "" {
		return nil
	}
	return fmt.Errorf("%q", m.Refusal)
}

// unavailable keeps the words of what went wrong at a relay, and not its kind.
func unavailable(relay string, err error) error {
	return &redoubt.Error{Op: "connect through relay", Object: relay, Err: fmt.Errorf("%s: %w", err.Error(), redoubt.ErrUnavailable), Hint: redoubt.Hint(err)}
}

// line carries frames. One goroutine receives; any may send.
type line struct {
	*netmux.Conn
	frames *wire.Conn
	rings  chan struct{}
}

func newLine(c net.Conn) *line {
	return &line{Conn: c.(*netmux.Conn), frames: wire.NewConn(c, wire.Options{MaxBody: maxMessage, WriteTimeout: patience}), rings: make(chan struct{}, maxRings)}
}

// Close implements net.Conn, and never waits.
func (l *line) Close() error { return l.Cut() }

// endWith closes the line when ctx is done.
func (l *line) endWith(ctx context.Context) (stop func() bool) {
	return context.AfterFunc(ctx, func() { l.Close() })
}

// send closes the line if it fails, so that whoever reads it finds out.
func (l *line) send(typ uint8, m message) {
	body, _ := json.Marshal(m) // has nothing that could fail
	l.frames.Lock()
	defer l.frames.Unlock()
	if l.frames.SendLocked(typ, body) != nil {
		l.Close()
	}
	_ = l.SetWriteDeadline(time.Time{}) // the line may become a tunnel
}

// receive waits for a frame; without a limit if within is 0.
func (l *line) receive(within time.Duration) (typ uint8, m message, err error) {
	if within > 0 {
		_ = l.SetReadDeadline(time.Now().Add(within))
		defer func() { _ = l.SetReadDeadline(time.Time{}) }()
	}
	typ, body, err := l.frames.Next()
	if err == nil {
		m, err = wire.DecodeJSON[message](body)
	}
	m.Nodes = m.Nodes[:min(len(m.Nodes), maxNodes)]
	return typ, m, err
}

// pickUp answers a ring in the background, unless there are too many.
func (l *line) pickUp(wg *sync.WaitGroup, callBack func()) {
	select {
	case l.rings <- struct{}{}:
		wg.Go(func() {
			callBack()
			<-l.rings
		})
	default:
	}
}

// repeat calls f now, at every beat and when woken, until hangUp, which closes the line.
func (l *line) repeat(wake <-chan struct{}, f func()) (hangUp func()) {
	var wg sync.WaitGroup
	done := make(chan struct{})
	wg.Go(func() {
		for {
			f()
			select {
			case <-done:
				return
			case <-wake:
			case <-time.After(beat):
			}
		}
	})
	return func() {
		l.Close()
		close(done)
		wg.Wait()
	}
}

// calls are the rings that wait for an answer.
type calls struct {
	waiting sync.Map // secret: chan callback
}

type callback struct {
	*line
	refusal error
}

// ring asks the other end of l for a connection.
func (c *calls) ring(ctx context.Context, l *line, m message) (*line, error) {
	m.Call = rand.Text()
	answered := make(chan callback, 1)
	c.waiting.Store(m.Call, answered)
	go l.send(frameRing, m)
	defer context.AfterFunc(ctx, func() { c.settle(m.Call, callback{refusal: ctx.Err()}) })()
	back := <-answered
	return back.line, back.refusal
}

// answered takes a connection that has begun with frameAnswer.
func (c *calls) answered(l *line, m message) {
	if !c.settle(m.Call, callback{l, m.refusal()}) || m.Refusal != "" {
		l.Close()
	}
}

func (c *calls) settle(call string, back callback) bool {
	answered, waits := c.waiting.LoadAndDelete(call)
	if waits {
		answered.(chan callback) <- back
	}
	return waits
}

// accept hands each connection of l to serve, with its first frame, and closes it afterwards.
// Those that answer a ring go to the caller instead. It returns when ctx is done.
func (c *calls) accept(ctx context.Context, l net.Listener, serve func(l *line, typ uint8, m message)) {
	var a netmux.Acceptor
	defer a.Wait()
	defer context.AfterFunc(ctx, a.Close)()
	_ = a.Serve("accept tunnel connections", l, func(conn net.Conn, _ pki.Identity) { // a listener of netmux only ends
		l := newLine(conn)
		defer l.endWith(ctx)()
		switch typ, m, err := l.receive(patience); {
		case err == nil && typ == frameAnswer:
			c.answered(l, m)
			return
		case err == nil:
			serve(l, typ, m)
		}
		l.Close()
	})
}
