package relay

import (
	"bufio"
	"context"
	"net"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
	"github.com/redoubt-dr/redoubt/ship"
)

// The frames of a deposit: docs/internals/formats/spool.md.
const (
	frameHello   = 1 // host
	frameWelcome = 2 // relay
	frameTerms   = 3 // host
	frameHolding = 4 // relay
	frameBegin   = 5 // host
	frameOffer   = 6 // host
	frameGrant   = 7 // relay, to begin and offer
	frameDelta   = 8 // host
	frameError   = 9 // relay
)

const (
	beat           = time.Second // each side says something so often
	defaultSilence = 6 * beat

	maxText    = 512
	maxControl = 16 << 10
)

type hello struct {
	ship.Account
	Instance string `json:"instance,omitempty"` // of the last welcome
}

type welcome struct {
	Instance string       `json:"instance"`
	Holding  ship.Holding `json:"holding"`
}

// line is either end of a deposit's connection. One goroutine reads, any may write.
type line struct {
	conn   *wire.Conn
	in     *bufio.Reader // the input of conn
	ctx    context.Context
	hangUp context.CancelCauseFunc
}

func newLine(ctx context.Context, conn net.Conn, silence time.Duration) *line {
	l := &line{conn: wire.NewConn(conn, wire.Options{Tag: wire.Tag{'D', 'P', 'S', 'T'}, MaxBody: maxControl, ErrorFrame: frameError, Op: "send writes to"})}
	l.ctx, l.hangUp = context.WithCancelCause(ctx)
	l.conn.SetIdleTimeout(silence, l.ctx.Done())
	l.in = bufio.NewReader(l.conn.R)
	l.conn.R = l.in
	return l
}

func expect[T any](l *line, want uint8) (v T, err error) {
	typ, body, err := l.conn.Receive()
	if err != nil {
		return v, err
	}
	if typ != want {
		return v, wire.Unexpected(typ)
	}
	return wire.DecodeJSON[T](body)
}

// sendUpdates sends value at every beat, and when the bell rings if it has changed, until the line ends.
func sendUpdates[T comparable](l *line, typ uint8, changed bell.Bell, value func() T) error {
	var said T
	for due := time.Now().Add(beat); changed.Wait(l.ctx, time.After(time.Until(due))); {
		if v := value(); v != said || !time.Now().Before(due) {
			if err := l.conn.SendJSON(typ, v); err != nil {
				return err
			}
			said, due = v, time.Now().Add(beat)
		}
	}
	return nil
}
