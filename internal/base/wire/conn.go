package wire

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// Options describe one end of a protocol.
type Options struct {
	Tag          Tag
	MaxBody      int           // initial value of Reader.Max
	WriteTimeout time.Duration // limit for writing one frame; 0 leaves the write deadline alone
	ErrorFrame   uint8         // type of the frame that carries an error
	Op           string        // names the operation in errors from the peer, such as "compare with"
}

// Conn is a connection that carries frames. Any number of goroutines may send; one may receive.
// It has no buffer of its own, so the connection can carry other bytes between or after frames.
type Conn struct {
	net.Conn
	Reader
	// Out receives the frames. It is the connection, unless the owner wraps it before sending.
	Out io.Writer

	o       Options
	writing chan struct{} // held while a frame is written; a channel, so that waiting can be cancelled
}

// NewConn wraps c. It neither sends nor receives anything.
func NewConn(c net.Conn, o Options) *Conn {
	return &Conn{Conn: c, Reader: Reader{R: c, Max: o.MaxBody}, Out: c, o: o, writing: make(chan struct{}, 1)}
}

// Greet sends the preface and then reads the peer's.
func (c *Conn) Greet() error {
	if err := WritePreface(c.Conn, c.o.Tag); err != nil {
		return err
	}
	return ReadPreface(c.R, c.o.Tag)
}

// GreetWith is Greet with a JSON frame right behind the preface, which saves a round trip.
func (c *Conn) GreetWith(typ uint8, v any) error {
	if err := WritePreface(c.Conn, c.o.Tag); err != nil {
		return err
	}
	if err := c.SendJSON(typ, v); err != nil {
		return err
	}
	return ReadPreface(c.R, c.o.Tag)
}

// AnswerGreeting reads the peer's preface, and sends its own only if that is valid.
func (c *Conn) AnswerGreeting() error {
	if err := ReadPreface(c.R, c.o.Tag); err != nil {
		return err
	}
	return WritePreface(c.Conn, c.o.Tag)
}

// SetIdleTimeout makes every later read fail after timeout without a byte. See IdleReader.
func (c *Conn) SetIdleTimeout(timeout time.Duration, done <-chan struct{}) {
	c.R = IdleReader{Conn: c.Conn, Timeout: timeout, Done: done}
}

// Receive is Next for an end that can get error frames: it returns such a frame's type together
// with the peer's error.
func (c *Conn) Receive() (typ uint8, body []byte, err error) {
	if typ, body, err = c.Next(); err == nil && typ == c.o.ErrorFrame {
		err = DecodeError(c.o.Op, c.RemoteAddr().String(), body)
	}
	return typ, body, err
}

// Lock keeps other goroutines from sending until Unlock.
func (c *Conn) Lock() { c.writing <- struct{}{} }

// Unlock undoes Lock.
func (c *Conn) Unlock() { <-c.writing }

// Send writes one frame whose body is the concatenation of parts. It does not keep parts.
// After an error the connection is unusable.
func (c *Conn) Send(typ uint8, parts ...[]byte) error {
	return c.SendSummed(typ, checksum(parts), parts...)
}

// SendSummed is Send for a body whose CRC32C is known. See WriteSummed.
func (c *Conn) SendSummed(typ uint8, sum uint32, parts ...[]byte) error {
	c.Lock()
	defer c.Unlock()
	c.startWriteTimeout()
	return WriteSummed(c.Out, typ, sum, parts...)
}

// SendLocked is Send for a caller that holds the lock.
func (c *Conn) SendLocked(typ uint8, parts ...[]byte) error {
	c.startWriteTimeout()
	return WriteFrame(c.Out, typ, parts...)
}

// SendJSON sends v as JSON.
func (c *Conn) SendJSON(typ uint8, v any) error {
	body, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return c.Send(typ, body)
}

// SendError sends err in an error frame.
func (c *Conn) SendError(err error) error { return c.Send(c.o.ErrorFrame, EncodeError(err)) }

// cancelGrace is how long a partly written frame may still take once its context is done. That is
// enough for a working connection, and a dead peer costs the caller little more than its deadline.
const cancelGrace = 250 * time.Millisecond

// SendContext is Send, but gives up when ctx is done. started is false if nothing was written.
// Any other failure closes the connection.
func (c *Conn) SendContext(ctx context.Context, typ uint8, parts ...[]byte) (started bool, err error) {
	select {
	case c.writing <- struct{}{}:
	case <-ctx.Done():
		return false, ctx.Err()
	}
	defer c.Unlock()
	if ctx.Err() != nil {
		return false, ctx.Err()
	}
	c.startWriteTimeout()
	shortened := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		_ = c.SetWriteDeadline(time.Now().Add(cancelGrace))
		close(shortened)
	})
	err = WriteFrame(c.Out, typ, parts...)
	if !stop() {
		<-shortened // or the short deadline could hit the next frame
	}
	if err != nil {
		c.Close()
	}
	return true, err
}

func (c *Conn) startWriteTimeout() {
	if c.o.WriteTimeout > 0 {
		_ = c.SetWriteDeadline(time.Now().Add(c.o.WriteTimeout)) // fails only if the write will
	}
}

// Heartbeat sends the same frame at every interval, until ctx is done or sending fails. The
// goroutine that receives finds out why.
func (c *Conn) Heartbeat(ctx context.Context, interval time.Duration, typ uint8, body []byte) {
	for range uptime.Every(ctx, interval) {
		if c.Send(typ, body) != nil {
			return
		}
	}
}

// Drain discards input for up to a second. Call it between SendError and Close: closing a socket
// that has unread input resets the connection, and the peer would lose the error.
func (c *Conn) Drain() {
	_ = c.SetReadDeadline(time.Now().Add(time.Second))
	_, _ = io.Copy(io.Discard, c.Conn)
}

func checksum(parts [][]byte) (sum uint32) {
	for _, p := range parts {
		sum = redoubt.ChecksumUpdate(sum, p)
	}
	return sum
}
