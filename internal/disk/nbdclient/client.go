// Package nbdclient reads and writes an export of QEMU's NBD server through a Unix socket.
//
// Requests from several goroutines share one connection, and are in flight at the same time. The
// first timeout or protocol error ends the connection, and all later requests return that error.
package nbdclient

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
)

const (
	defaultTimeout = time.Minute
	// flushFactor is how much longer a flush may take, because it waits for all earlier writes.
	flushFactor = 10

	maxTransfer = 16 << 20
	maxZero     = 256 << 20
	maxStatus   = 2 << 30
)

var (
	// ErrTimeout is returned after the server has failed to answer a request in time.
	ErrTimeout = errors.New("the NBD server did not answer in time")
	// ErrNoBitmap is returned by Dirty if the export does not offer the bitmap.
	ErrNoBitmap = errors.New("the NBD export has no such dirty bitmap")
)

// Options selects an export.
type Options struct {
	Socket string
	Export string
	// Timeout limits the handshake and each request. The default is one minute.
	Timeout time.Duration
	// ConfirmHoles makes NextData ask twice. The view of a backup job looks first at its scratch file
	// and then at the live disk, so one answer can show a hole that the guest has made in between.
	ConfirmHoles bool
}

// Client is a connection to one export. It implements capture.Disk, and is safe for concurrent use.
type Client struct {
	opts Options
	conn net.Conn
	export

	ctx  context.Context // ends with the connection; its cause is the reason
	stop context.CancelCauseFunc
	done chan struct{} // closed when receive has returned

	sendMu sync.Mutex

	mu      sync.Mutex
	cookie  uint64
	pending map[uint64]*request

	allocation allocationCache
}

// Dial connects to an export. The context applies only to the handshake.
func Dial(ctx context.Context, o Options) (*Client, error) {
	o.Timeout = cmp.Or(o.Timeout, defaultTimeout)
	return dial(ctx, o, allocationContext)
}

func dial(ctx context.Context, o Options, metaContext string) (*Client, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, o.Timeout, ErrTimeout)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "unix", o.Socket)
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) {
		<-ctx.Done() // the dialer may see the deadline first
		err = context.Cause(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("connect to NBD export %q: %w", o.Export, err)
	}
	keep := context.AfterFunc(ctx, func() { _ = conn.Close() })
	e, err := handshake(conn, o.Export, metaContext)
	if !keep() {
		err = context.Cause(ctx)
	}
	if err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("open NBD export %q: %w", o.Export, err)
	}
	c := &Client{opts: o, conn: conn, export: e, done: make(chan struct{}), pending: map[uint64]*request{}}
	c.ctx, c.stop = context.WithCancelCause(context.Background())
	go c.receive()
	return c, nil
}

// Size returns the size that the export had when the connection was made.
func (c *Client) Size() uint64 { return c.size }

// ReadAt fills p, or returns an error.
func (c *Client) ReadAt(p []byte, off uint64) error {
	// Without this flag QEMU looks for holes before each read, which is slow on RBD and large files.
	var flags uint16
	if c.flags&exportDontFragment != 0 {
		flags = flagDontFragment
	}
	return c.split(redoubt.Extent{Off: off, Len: uint64(len(p))}, maxTransfer, func(e redoubt.Extent) error {
		return c.do(&request{command: cmdRead, flags: flags, extent: e, data: p[e.Off-off:][:e.Len]})
	})
}

// WriteAt writes p. The data is durable after Sync.
func (c *Client) WriteAt(p []byte, off uint64) error {
	return c.split(redoubt.Extent{Off: off, Len: uint64(len(p))}, maxTransfer, func(e redoubt.Extent) error {
		defer c.allocation.add(e)
		return c.do(&request{command: cmdWrite, extent: e, data: p[e.Off-off:][:e.Len]})
	})
}

// Zero makes e read as zeros. With punch the server may free the space.
func (c *Client) Zero(e redoubt.Extent, punch bool) error {
	if c.flags&exportWriteZeroes == 0 {
		return errors.New("the NBD export is read-only or cannot write zeros")
	}
	var flags uint16
	if !punch {
		flags = flagNoHole
	}
	return c.split(e, maxZero, func(e redoubt.Extent) error {
		return c.do(&request{command: cmdWriteZeroes, flags: flags, extent: e})
	})
}

// Sync makes all completed writes durable.
func (c *Client) Sync() error {
	if c.flags&exportFlush == 0 {
		return errors.New("the NBD export cannot flush")
	}
	return c.do(&request{command: cmdFlush})
}

// Close ends the connection, and all requests fail with redoubt.ErrClosed.
// It neither flushes nor waits for the server.
func (c *Client) Close() error {
	c.fail(fmt.Errorf("the NBD connection is %w", redoubt.ErrClosed))
	<-c.done
	return nil
}

// split calls fn for consecutive parts of e that are no longer than limit.
func (c *Client) split(e redoubt.Extent, limit uint64, fn func(redoubt.Extent) error) error {
	if !e.Within(c.size) {
		return fmt.Errorf("%d bytes at offset %d are outside the NBD export of %d bytes", e.Len, e.Off, c.size)
	}
	for off := e.Off; off < e.End(); off += limit {
		if err := fn(redoubt.Extent{Off: off, Len: min(limit, e.End()-off)}); err != nil {
			return err
		}
	}
	return nil
}

// do sends a request and waits for its reply. When it returns, nothing uses r.data any more.
func (c *Client) do(r *request) error {
	if c.ctx.Err() != nil {
		return context.Cause(c.ctx)
	}
	timeout := c.opts.Timeout
	if r.command == cmdFlush {
		timeout *= flushFactor
	}
	defer time.AfterFunc(timeout, func() { c.fail(ErrTimeout) }).Stop()

	r.done = make(chan struct{})
	c.mu.Lock()
	c.cookie++
	cookie := c.cookie
	c.pending[cookie] = r
	c.mu.Unlock()

	message := r.encode(cookie)
	c.sendMu.Lock()
	_, err := message.WriteTo(c.conn)
	c.sendMu.Unlock()
	if err != nil {
		c.fail(fmt.Errorf("send to NBD export %q: %w", c.opts.Export, err))
	}
	select {
	case <-r.done:
		return r.err
	case <-c.done:
		return context.Cause(c.ctx)
	}
}

// receive hands replies to their requests until the connection ends.
func (c *Client) receive() {
	defer close(c.done)
	in := bufio.NewReaderSize(c.conn, 64<<10)
	for {
		if err := c.readReply(in); err != nil {
			c.fail(fmt.Errorf("receive from NBD export %q: %w", c.opts.Export, err))
			return
		}
	}
}

func (c *Client) fail(err error) {
	c.stop(err)
	_ = c.conn.Close()
}
