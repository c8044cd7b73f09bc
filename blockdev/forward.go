package blockdev

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/pojntfx/go-nbd/pkg/protocol"
	"golang.org/x/sync/semaphore"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

const (
	// forwardWindow bounds the memory for one client's unanswered requests. Each counts with its
	// payload and requestCost.
	forwardWindow = MaxPayload + requestCost
	requestCost   = 4 << 10
	forwardBuffer = 64 << 10
	// probeEvery is how often a node that sends no replies is checked.
	probeEvery = time.Second
)

// forward sends the session's requests to the node of r, until ctx ends or the connection to that
// node fails. It then returns nil, and the session can continue elsewhere.
func (g *Gateway) forward(ctx context.Context, r *route, s *session) error {
	node, _, err := g.connect(ctx, r.Node, peerRequest{Op: opForward, Epoch: r.Epoch, terms: s.terms})
	if errors.Is(err, redoubt.ErrFenced) {
		return err
	}
	if err != nil {
		g.front.log.Debug("cannot forward an NBD client; retrying", "node", string(r.Node), "err", err)
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	f := newForwarder(s, node)
	go func() {
		defer cancel()
		g.awaitEndOfOutage(ctx, r, f)
	}()
	err = f.run(ctx)
	s.lastServed = time.Now()
	return err
}

// awaitEndOfOutage returns when ctx ends, or when the node of r was unreachable and responds again
// while f still gets no reply. TCP doubles its pauses, so the old connection could stay silent for
// as long again as the outage lasted. Silence alone is no reason to reconnect: a slow node would
// have to start its requests again, and might never finish them.
func (g *Gateway) awaitEndOfOutage(ctx context.Context, r *route, f *forwarder) {
	unreachable := false
	for range uptime.Aligned(ctx, probeEvery) {
		if !f.stalled() {
			unreachable = false
			continue
		}
		_, err := g.ask(ctx, r.Node, peerRequest{Op: opDescribe, Epoch: r.Epoch})
		if err == nil && unreachable && f.stalled() {
			return
		}
		unreachable = err != nil
	}
}

// forwarder relays one session over one connection to another node. It keeps each request until the
// whole reply has arrived, and passes on only whole replies.
type forwarder struct {
	client *session
	node   net.Conn
	window *semaphore.Weighted

	mu         sync.Mutex
	unanswered map[uint64][]byte // by sequence number, which is the cookie that the node sees
	waiting    bool              // requests were unanswered at the last call of stalled, and no reply has arrived since
}

func newForwarder(client *session, node net.Conn) *forwarder {
	return &forwarder{client: client, node: node, window: semaphore.NewWeighted(forwardWindow), unanswered: map[uint64][]byte{}}
}

// stalled reports whether requests have been waiting since its last call, without any reply.
func (f *forwarder) stalled() (stalled bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	stalled, f.waiting = f.waiting, len(f.unanswered) > 0
	return stalled
}

// run closes the connection to the node before it returns.
func (f *forwarder) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	var requestErr, replyErr error
	var wg sync.WaitGroup
	wg.Go(func() {
		defer cancel()
		requestErr = f.relayRequests(ctx)
	})
	wg.Go(func() {
		defer cancel()
		replyErr = f.relayReplies()
	})
	<-ctx.Done()
	cut(f.node)
	_ = f.client.SetReadDeadline(time.Now())
	wg.Wait()
	if err := cmp.Or(requestErr, replyErr); err != nil {
		return err
	}
	var again [][]byte
	for _, seq := range slices.Sorted(maps.Keys(f.unanswered)) {
		again = append(again, f.unanswered[seq])
	}
	f.client.putBack(again...)
	return f.client.SetReadDeadline(time.Time{})
}

// relayRequests returns nil if it is interrupted, and puts back the input that it has not forwarded.
// It ignores failures to send: relayReplies notices them, after the replies that have arrived.
func (f *forwarder) relayRequests(ctx context.Context) error {
	in, out := bufferBetween(f.client, f.node)
	var partial []byte
	defer func() {
		buffered, _ := in.Peek(in.Buffered())
		f.client.putBack(partial, buffered)
	}()
	reserve := func(n int64) bool {
		if f.window.TryAcquire(n) {
			return true
		}
		_ = out.Flush()
		return f.window.Acquire(ctx, n) == nil
	}
	// finish ends the session with err once all requests have their replies.
	finish := func(err error) error {
		if errors.Is(err, os.ErrDeadlineExceeded) || !reserve(forwardWindow) {
			return nil
		}
		return err
	}
	for seq := uint64(0); ; seq++ {
		header, err := in.Peek(requestLen)
		if err != nil {
			return finish(err)
		}
		req, ok := parseRequest(header)
		switch {
		case !ok:
			return finish(wrongMagic(header))
		case req.typ == cmdDisc:
			f.client.goodbye = true
			return finish(errLeft)
		case req.payload() > MaxPayload:
			return finish(fmt.Errorf("the NBD write of %d bytes is too large to forward: %w", req.len, redoubt.ErrInvalid))
		case !reserve(req.payload() + requestCost):
			return nil
		}
		whole := make([]byte, requestLen+req.payload())
		if n, err := io.ReadFull(in, whole); err != nil {
			partial = whole[:n]
			f.window.Release(req.payload() + requestCost)
			return finish(err)
		}
		f.mu.Lock()
		f.unanswered[seq] = whole
		f.mu.Unlock()
		if req.cookie = seq; req.typ == cmdRead && f.client.Structured {
			req.flags |= cmdFlagDF // a client must not get any chunk twice, so each reply has only one
		}
		if f.client.alwaysFUA {
			req.flags |= cmdFlagFUA // every command accepts it
		}
		_, _ = out.Write(appendRequest(out.AvailableBuffer(), req))
		_, _ = out.Write(whole[requestLen:])
	}
}

// relayReplies returns nil when the connection to the node ends.
func (f *forwarder) relayReplies() error {
	in, out := bufferBetween(f.node, f.client)
	var reply []byte
	for {
		seq, req, n, err := f.peekReply(in)
		if errors.Is(err, errBadReply) {
			return err
		}
		if err == nil {
			reply = slices.Grow(reply[:0], n)[:n]
			_, err = io.ReadFull(in, reply)
		}
		if err != nil {
			return out.Flush()
		}
		binary.BigEndian.PutUint64(reply[replyCookie:], req.cookie)
		if req.isWrite() {
			f.noteWrite(reply)
		}
		if _, err := out.Write(reply); err != nil {
			return err
		}
		f.mu.Lock()
		delete(f.unanswered, seq)
		f.waiting = false
		f.mu.Unlock()
		f.window.Release(req.payload() + requestCost)
		if n > 2*largeChunk {
			reply = nil
		}
	}
}

// noteWrite learns the client's claim from the reply to a write, which is always a simple one.
func (f *forwarder) noteWrite(reply []byte) {
	switch claim := &f.client.Claim; binary.BigEndian.Uint32(reply[4:]) {
	case 0:
		claim.Writer = true
	case errNotWriter:
		claim.Writer, claim.Refused = false, true
		binary.BigEndian.PutUint32(reply[4:], errPerm)
	}
}

var errBadReply = fmt.Errorf("the node that serves the disks sent a malformed NBD reply: %w", redoubt.ErrCorrupt)

// peekReply returns the request that the next reply answers, and the length of the reply.
func (f *forwarder) peekReply(in *bufio.Reader) (seq uint64, req request, n int, err error) {
	header, err := in.Peek(simpleLen)
	if err == nil && binary.BigEndian.Uint32(header) == magicStructured {
		header, err = in.Peek(structuredLen)
	}
	if err != nil {
		return 0, req, 0, err
	}
	seq = binary.BigEndian.Uint64(header[replyCookie:])
	f.mu.Lock()
	sent := f.unanswered[seq]
	f.mu.Unlock()
	if sent == nil {
		return 0, req, 0, errBadReply
	}
	req, _ = parseRequest(sent)
	var data uint32
	switch magic := binary.BigEndian.Uint32(header); {
	case magic == magicStructured && binary.BigEndian.Uint16(header[4:])&chunkDone != 0:
		data = binary.BigEndian.Uint32(header[16:])
	case magic != protocol.TRANSMISSION_MAGIC_REPLY:
		return 0, req, 0, errBadReply
	case req.typ == cmdRead && binary.BigEndian.Uint32(header[4:]) == 0:
		data = req.len
	}
	if data > MaxPayload+8 { // a chunk's data begins with its offset
		return 0, req, 0, errBadReply
	}
	return seq, req, len(header) + int(data), nil
}

// bufferBetween buffers both ends of a relay. The output is flushed before each read that could wait.
func bufferBetween(from io.Reader, to io.Writer) (*bufio.Reader, *bufio.Writer) {
	out := bufio.NewWriterSize(to, forwardBuffer)
	return bufio.NewReaderSize(flushingReader{from, out}, forwardBuffer), out
}

type flushingReader struct {
	in  io.Reader
	out *bufio.Writer
}

// Read implements io.Reader.
func (r flushingReader) Read(p []byte) (int, error) {
	_ = r.out.Flush() // the writer keeps its error
	return r.in.Read(p)
}
