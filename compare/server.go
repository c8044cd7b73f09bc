package compare

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

// Image is the disks of a group as they are at one position. Reads may be
// concurrent.
type Image interface {
	Position() redoubt.Position
	Disks() []redoubt.Disk
	// NextData returns the next extent at or after from that may hold anything
	// but zeros; ok is false if there is none.
	NextData(d redoubt.DiskID, from uint64) (e redoubt.Extent, ok bool, err error)
	// Read fills p. It may wait, so that others are not held up, until ctx ends.
	Read(ctx context.Context, d redoubt.DiskID, p []byte, off uint64) error
	Close() error
}

// provable is an Image that wants to know when a comparison that began with it finds no difference.
type provable interface{ FoundEqual() error }

// Store is where a Server finds images. Its methods may be called concurrently.
type Store interface {
	// OpenImage checks that peer may see the group's disks, and opens them.
	OpenImage(ctx context.Context, peer pki.Identity, a Ask) (Image, error)
	// Note keeps what a comparison found, for the operator.
	Note(ctx context.Context, peer pki.Identity, group redoubt.GroupID, r Record) error
}

// maxClients is how many connections a server answers at once: each takes about
// 8 MiB of memory.
const maxClients = 16

// maxPerPeer is how many of them one host may have, so that it does not keep the
// others from being compared.
const maxPerPeer = maxClients / 4

// Server answers clients. Its methods may be called concurrently.
type Server struct {
	store Store
	log   *slog.Logger
	ctx   context.Context
	end   context.CancelFunc

	acceptor netmux.Acceptor

	mu      sync.Mutex
	clients int                  // connections that are being served
	perPeer map[pki.Identity]int // the same, by peer
}

// NewServer returns a server that does nothing until Serve.
func NewServer(st Store, log *slog.Logger) *Server {
	ctx, end := context.WithCancel(context.Background())
	return &Server{store: st, log: log, ctx: ctx, end: end, perPeer: map[pki.Identity]int{}}
}

// Serve accepts until l or the server is closed, then returns nil. Connections
// must have Identity() pki.Identity, as netmux.Conn has.
func (s *Server) Serve(l net.Listener) error {
	return s.acceptor.Serve("accept connections for disk comparisons", l, s.serve)
}

// Close ends all connections and waits for them.
func (s *Server) Close() error {
	s.acceptor.Close()
	s.end()
	s.acceptor.Wait()
	return nil
}

func (s *Server) serve(c net.Conn, peer pki.Identity) {
	defer c.Close()
	p := &serverConn{s: s, store: s.store, conn: newConn(c, maxRequest), peer: peer}
	p.ctx, p.end = context.WithCancel(s.ctx)
	defer context.AfterFunc(p.ctx, func() { c.Close() })()
	defer p.end()
	defer p.close()
	err := p.run()
	// A Differ that stops early closes the connection while it has requests under way.
	clientClosed := errors.Is(err, io.EOF) || errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET)
	if err == nil || clientClosed || s.ctx.Err() != nil {
		return
	}
	s.log.Warn("a disk comparison failed", "peer", peer.String(), "group", p.group, "err", err, "hint", redoubt.Hint(err))
	if p.conn.SendError(err) == nil {
		p.conn.Drain()
	}
}

// serverConn is one connection at the server.
type serverConn struct {
	s     *Server
	store Store
	conn  *wire.Conn
	peer  pki.Identity
	group redoubt.GroupID
	ctx   context.Context
	end   context.CancelFunc
	slot  [slots]*opened

	toSave []DiskExtent // of a Save that takes several requests

	first Image // that was opened; it may be closed by now
}

func (p *serverConn) close() {
	for _, o := range p.slot {
		if o != nil {
			_ = o.image.Close()
		}
	}
}

func (p *serverConn) run() error {
	_ = p.conn.SetDeadline(time.Now().Add(openTimeout))
	if err := p.conn.AnswerGreeting(); err != nil {
		return err
	}
	release, err := p.s.admit(p.peer)
	if err != nil {
		return err
	}
	defer release()
	ctx, end := context.WithCancel(p.ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer end()
	wg.Go(func() { p.conn.Heartbeat(ctx, heartbeatInterval, frameAlive, nil) })
	p.conn.SetIdleTimeout(idleTimeout, p.ctx.Done())
	for {
		typ, b, err := p.conn.Next()
		if err == nil && typ != frameAlive {
			typ, b, err = p.answer(typ, b)
			if err == nil {
				err = p.conn.Send(typ, b)
			}
		}
		if err != nil {
			return err
		}
	}
}

// admit counts a connection of peer against the limits until release.
func (s *Server) admit(peer pki.Identity) (release func(), err error) {
	busy := func(n int, whose string) error {
		return &redoubt.Error{Op: "compare disks", Err: fmt.Errorf("%d disk comparisons%s are already running, which is the limit: %w", n, whose, redoubt.ErrUnavailable), Hint: "the comparison is retried automatically"}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.perPeer[peer] >= maxPerPeer {
		return nil, busy(maxPerPeer, " for "+peer.String())
	}
	if s.clients >= maxClients {
		return nil, busy(maxClients, "")
	}
	s.clients++
	s.perPeer[peer]++
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.perPeer[peer]--; s.perPeer[peer] == 0 {
			delete(s.perPeer, peer)
		}
		s.clients--
	}, nil
}

func (p *serverConn) answer(typ uint8, b []byte) (uint8, []byte, error) {
	switch typ {
	case frameOpen:
		a, err := wire.DecodeJSON[Ask](b)
		if err == nil {
			b, err = p.open(a)
		}
		return frameOpened, b, err
	case frameSums:
		q, err := decodeSums(b)
		if err == nil {
			b, err = p.sums(q)
		}
		return frameRuns, b, err
	case frameDetail:
		slot, d, ws, err := decodeWants(b)
		if err == nil {
			b, err = p.detail(slot, d, ws)
		}
		return frameDetailed, b, err
	case frameReport:
		r, err := wire.DecodeJSON[Record](b)
		equal := err == nil && r.Compared && r.Differing == 0
		if image, ok := p.first.(provable); ok && equal {
			err = image.FoundEqual()
		}
		if err == nil {
			err = p.store.Note(p.ctx, p.peer, p.group, r)
		}
		return frameNoted, nil, err
	case frameStanding:
		kept, err := p.noteStanding(b)
		return frameNoted, []byte(kept), err
	case frameSave:
		b, err := p.save(b)
		return frameNoted, b, err
	case frameRead:
		b, err := p.read(b)
		return frameData, b, err
	case frameListLost:
		b, err := p.listLost(b)
		return frameLost, b, err
	}
	return 0, nil, wire.Unexpected(typ)
}
