package relay

import (
	"bufio"
	"context"
	"encoding/json"
	"net"
	"sync"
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

func tag() wire.Tag { return wire.Tag{'D', 'P', 'S', 'T'} }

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
	conn   net.Conn
	in     *bufio.Reader
	ctx    context.Context
	hangUp context.CancelCauseFunc
	wmu    sync.Mutex
}

func newLine(ctx context.Context, conn net.Conn, silence time.Duration) *line {
	l := &line{conn: conn}
	l.ctx, l.hangUp = context.WithCancelCause(ctx)
	l.in = bufio.NewReader(wire.IdleReader{Conn: conn, Timeout: silence, Done: l.ctx.Done()})
	return l
}

func (l *line) greet() error {
	if err := wire.WritePreface(l.conn, tag()); err != nil {
		return err
	}
	return wire.ReadPreface(l.in, tag())
}

func (l *line) read(most int) (typ uint8, body []byte, err error) {
	typ, body, err = (&wire.Reader{R: l.in, Max: most}).Next()
	if err == nil && typ == frameError {
		err = wire.DecodeError("deposit at", l.conn.RemoteAddr().String(), body)
	}
	return typ, body, err
}

func expect[T any](l *line, want uint8) (v T, err error) {
	typ, body, err := l.read(maxControl)
	if err != nil {
		return v, err
	}
	if typ != want {
		return v, unexpected(typ)
	}
	return wire.DecodeJSON[T](body)
}

func unexpected(typ uint8) error { return wire.BadFrame("type %d out of turn", typ) }

func (l *line) write(typ uint8, parts ...[]byte) error {
	l.wmu.Lock()
	defer l.wmu.Unlock()
	return wire.WriteFrame(l.conn, typ, parts...)
}

func (l *line) say(typ uint8, v any) error {
	body, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return l.write(typ, body)
}

// keepSaying sends a value at each beat, and at a ring if it has changed, until the line ends.
func keepSaying[T comparable](l *line, typ uint8, changed bell.Bell, value func() T) error {
	var said T
	for due := time.Now().Add(beat); changed.Wait(l.ctx, time.After(time.Until(due))); {
		if v := value(); v != said || !time.Now().Before(due) {
			if err := l.say(typ, v); err != nil {
				return err
			}
			said, due = v, time.Now().Add(beat)
		}
	}
	return nil
}
