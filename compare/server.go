package compare

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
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

// Store is where a Server finds images. Its methods may be called concurrently.
type Store interface {
	// OpenImage checks that peer may see the group's disks, and opens them.
	OpenImage(ctx context.Context, peer pki.Identity, a Ask) (Image, error)
	// Note keeps what a comparison found, for the operator.
	Note(ctx context.Context, peer pki.Identity, group redoubt.GroupID, r Record) error
}

// maxClients is how many connections a server answers at once: each takes about
// 6 MiB of memory.
const maxClients = 16

// maxEach is how many of them one host may have, so that it does not keep the
// others from being compared.
const maxEach = maxClients / 4

// Server answers clients. Its methods may be called concurrently.
type Server struct {
	store Store
	log   *slog.Logger
	ctx   context.Context
	end   context.CancelFunc
	slots chan struct{}

	acceptor netmux.Acceptor

	mu   sync.Mutex
	each map[pki.Identity]int // connections that have a slot
}

// NewServer returns a server that does nothing until Serve.
func NewServer(st Store, log *slog.Logger) *Server {
	ctx, end := context.WithCancel(context.Background())
	return &Server{store: st, log: log, ctx: ctx, end: end, slots: make(chan struct{}, maxClients), each: map[pki.Identity]int{}}
}

// Serve accepts until l or the server is closed, then returns nil. Connections
// must have Identity() pki.Identity, as netmux.Conn has.
func (s *Server) Serve(l net.Listener) error {
	return s.acceptor.Serve("accept comparisons", l, s.serve)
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
	p := &asked{s: s, store: s.store, conn: c, peer: peer}
	p.ctx, p.end = context.WithCancel(s.ctx)
	defer context.AfterFunc(p.ctx, func() { c.Close() })()
	defer p.end()
	defer p.close()
	err := p.run()
	if err == nil || errors.Is(err, io.EOF) || s.ctx.Err() != nil {
		return
	}
	s.log.Warn("a comparison ended", "peer", peer.String(), "group", p.group, "err", err, "hint", redoubt.Hint(err))
	if p.write(frameError, wire.EncodeError(err)) == nil {
		// Closing over unread input would discard the error on its way.
		_ = c.SetReadDeadline(time.Now().Add(time.Second))
		_, _ = io.Copy(io.Discard, c)
	}
}

// asked is one connection at the server.
type asked struct {
	s     *Server
	store Store
	conn  net.Conn
	peer  pki.Identity
	group redoubt.GroupID
	ctx   context.Context
	end   context.CancelFunc
	wmu   sync.Mutex
	slot  [slots]*opened

	toSave []DiskExtent // of a Save that takes several requests
}

func (p *asked) close() {
	for _, o := range p.slot {
		if o != nil {
			_ = o.image.Close()
		}
	}
}

func (p *asked) write(typ uint8, body []byte) error {
	p.wmu.Lock()
	defer p.wmu.Unlock()
	_ = p.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
	return wire.WriteFrame(p.conn, typ, body)
}

func (p *asked) run() error {
	_ = p.conn.SetDeadline(time.Now().Add(openTimeout))
	if err := wire.ReadPreface(p.conn, tag()); err != nil {
		return err
	}
	if err := wire.WritePreface(p.conn, tag()); err != nil {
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
	wg.Go(func() { keepAlive(ctx, p.write) })
	r := wire.Reader{R: wire.IdleReader{Conn: p.conn, Timeout: silence, Done: p.ctx.Done()}, Max: maxQuestion}
	for {
		typ, b, err := r.Next()
		if err == nil && typ != frameAlive {
			typ, b, err = p.answer(typ, b)
			if err == nil {
				err = p.write(typ, b)
			}
		}
		if err != nil {
			return err
		}
	}
}

// admit gives peer a slot until release.
func (s *Server) admit(peer pki.Identity) (release func(), err error) {
	busy := func(n int, whose string) error {
		return &redoubt.Error{Op: "compare", Err: fmt.Errorf("%d comparisons%s are under way: %w", n, whose, redoubt.ErrUnavailable), Hint: "it is tried again by itself"}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.each[peer] >= maxEach {
		return nil, busy(maxEach, " of "+peer.String())
	}
	select {
	case s.slots <- struct{}{}:
	default:
		return nil, busy(maxClients, "")
	}
	s.each[peer]++
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.each[peer]--; s.each[peer] == 0 {
			delete(s.each, peer)
		}
		<-s.slots
	}, nil
}

// keepAlive says now and then that this side lives, until ctx ends.
func keepAlive(ctx context.Context, write func(uint8, []byte) error) {
	t := time.NewTicker(aliveEvery)
	defer t.Stop()
	for {
		select {
		case <-t.C:
			if write(frameAlive, nil) != nil {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

func (p *asked) answer(typ uint8, b []byte) (uint8, []byte, error) {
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
		if err == nil {
			err = p.store.Note(p.ctx, p.peer, p.group, r)
		}
		return frameNoted, nil, err
	case frameStanding:
		return frameNoted, nil, p.noteStanding(b)
	case frameSave:
		b, err := p.save(b)
		return frameNoted, b, err
	case frameRead:
		b, err := p.read(b)
		return frameData, b, err
	}
	return 0, nil, wire.BadFrame("unexpected type %d", typ)
}
