package compare

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

// Client sends requests to one server. It is for one goroutine, but a Differ overlaps its requests on it.
type Client struct {
	conn *wire.Conn
	end  context.CancelFunc
	stop func() bool
	wg   sync.WaitGroup

	direct *direct // replaces the connection, for a store in this process

	sending  chan struct{} // held while a request takes its place in the order, and is sent
	received chan struct{} // closed when the last request so far has its response; nil if there was none
	failed   error         // why no more responses arrive; only the request that receives next uses it

	hashBytes uint64 // of answers so far
}

// NewClient starts the protocol on conn, which it owns from now on, even if it
// fails. The connection is closed when ctx is done.
func NewClient(ctx context.Context, conn net.Conn) (*Client, error) {
	ctx, end := context.WithCancel(ctx)
	c := &Client{conn: newConn(conn, maxResponse), end: end, sending: make(chan struct{}, 1)}
	c.stop = context.AfterFunc(ctx, func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(openTimeout))
	if err := c.conn.Greet(); err != nil {
		c.Close()
		return nil, c.unavailable(err)
	}
	_ = conn.SetDeadline(time.Time{})
	c.conn.SetIdleTimeout(idleTimeout, ctx.Done())
	c.wg.Go(func() { c.conn.Heartbeat(ctx, heartbeatInterval, frameAlive, nil) })
	return c, nil
}

// Close ends the connection.
func (c *Client) Close() {
	if c.direct != nil {
		c.wg.Wait()
		c.direct.server.close()
		return
	}
	c.end()
	c.stop()
	c.conn.Close()
	c.wg.Wait()
}

func (c *Client) unavailable(err error) error {
	return &redoubt.Error{Op: "compare disks with", Object: c.conn.RemoteAddr().String(), Err: fmt.Errorf("%w: %w", redoubt.ErrUnavailable, err)}
}

func (c *Client) write(typ uint8, body []byte) error {
	if c.direct != nil {
		return c.direct.write(typ, body)
	}
	if err := c.conn.Send(typ, body); err != nil {
		return c.unavailable(err)
	}
	return nil
}

// take returns the body of the next answer, which must be of type want.
func (c *Client) take(want uint8) ([]byte, error) {
	if c.direct != nil {
		return c.direct.take(want)
	}
	for {
		typ, b, err := c.conn.Receive()
		switch {
		case typ == frameError:
			return nil, err
		case err != nil:
			return nil, c.unavailable(err)
		case typ == frameAlive:
			continue
		case typ != want:
			return nil, wire.BadFrame("the peer sent a message of type %d, but type %d was expected", typ, want)
		}
		c.hashBytes += uint64(len(b)) + wire.HeaderLen
		return b, nil
	}
}

// request sends a request and returns the body of its response, which must be of type want. Calls may
// overlap: each sends at once, and receives after those before it.
func (c *Client) request(typ uint8, body []byte, want uint8) ([]byte, error) {
	c.sending <- struct{}{}
	err := c.write(typ, body)
	if c.direct != nil { // The response is there already.
		defer func() { <-c.sending }()
		if err != nil {
			return nil, err
		}
		return c.take(want)
	}
	before, received := c.received, make(chan struct{})
	c.received = received
	<-c.sending
	defer close(received)
	if before != nil {
		<-before
	}
	// After an error frame, the other requests would only report that the connection has ended.
	if c.failed = cmp.Or(c.failed, err); c.failed != nil {
		return nil, c.failed
	}
	body, c.failed = c.take(want)
	return bytes.Clone(body), c.failed
}

// Open opens a group's disks at a position, in place of what the slot had.
func (c *Client) Open(a Ask) (Opened, error) {
	b, err := json.Marshal(a)
	if err != nil {
		return Opened{}, err
	}
	if b, err = c.request(frameOpen, b, frameOpened); err != nil {
		return Opened{}, err
	}
	return wire.DecodeJSON[Opened](b)
}

// AskSums asks for the sums of count chunks of a disk. Every server answers for WindowChunks.
func (c *Client) AskSums(slot int, d redoubt.DiskID, first uint64, count int) error {
	return c.write(frameSums, sumsRequest{uint8(slot), d, first, uint32(count)}.encode())
}

// TakeSums takes the answer to the oldest AskSums; out has as many places as
// were asked for.
func (c *Client) TakeSums(out []Sum) error {
	b, err := c.take(frameRuns)
	if err != nil {
		return err
	}
	return decodeRuns(b, ZeroSum(), out)
}

// sums is AskSums and TakeSums for calls that overlap.
func (c *Client) sums(slot int, d redoubt.DiskID, first uint64, out []Sum) error {
	b, err := c.request(frameSums, sumsRequest{uint8(slot), d, first, uint32(len(out))}.encode(), frameRuns)
	if err != nil {
		return err
	}
	return decodeRuns(b, ZeroSum(), out)
}

// Differ returns which leaves of chunks differ from those of trees: the answer
// has as many elements. A chunk may be asked for only in part: leaves that are
// not in its mask do not count. At most WindowChunks.
func (c *Client) Differ(slot int, d redoubt.DiskID, cs []Suspect) ([]Mask, error) {
	out := make([]Mask, len(cs))
	var nodes, leaves []want
	for _, s := range cs {
		if s.Tree.complete() {
			nodes = append(nodes, want{chunk: s.Chunk})
		}
	}
	b, err := c.ask(slot, d, nodes)
	if err != nil {
		return nil, err
	}
	var of []int // the places of leaves in cs
	for i, s := range cs {
		w := want{s.Chunk, s.Mask.nodes()}
		for n := 0; n < fanOut && s.Tree.complete(); n++ {
			var got short
			if b = b[copy(got[:], b):]; got == s.Tree.nodes[n].short() {
				w.nodes &^= 1 << n
			}
		}
		if w.nodes != 0 {
			leaves, of = append(leaves, w), append(of, i)
		}
	}
	if b, err = c.ask(slot, d, leaves); err != nil {
		return nil, err
	}
	for k, w := range leaves {
		s := cs[of[k]]
		for n := range fanOut {
			if w.nodes&(1<<n) == 0 {
				continue
			}
			for l := n * fanOut; l < (n+1)*fanOut; l++ {
				var got short
				b = b[copy(got[:], b):]
				if got != s.Tree.leaves[l].short() && s.Mask.Has(l) {
					out[of[k]].Set(l)
				}
			}
		}
	}
	return out, nil
}

func (c *Client) ask(slot int, d redoubt.DiskID, ws []want) ([]byte, error) {
	if len(ws) == 0 {
		return nil, nil
	}
	b, err := c.request(frameDetail, encodeWants(uint8(slot), d, ws), frameDetailed)
	if err != nil {
		return nil, err
	}
	n := 0
	for _, w := range ws {
		n += w.answerLen()
	}
	if len(b) != n {
		return nil, wire.BadFrame("the peer sent %d bytes of checksums instead of %d bytes", len(b), n)
	}
	return b, nil
}

// Report tells the server what was found; it is stored on return. Of the extents
// only those are said that fit into a question.
func (c *Client) Report(r Record) error {
	b, err := r.encode(maxRequest)
	if err != nil {
		return err
	}
	_, err = c.request(frameReport, b, frameNoted)
	return err
}

// HashBytes is what answers have taken on the wire so far.
func (c *Client) HashBytes() uint64 { return c.hashBytes }
