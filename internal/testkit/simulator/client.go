package simulator

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
	"github.com/redoubt-dr/redoubt/internal/testkit/simulator/memnet"
)

// diskClient is a client that stays connected from step to step, as QEMU does. It looks like a TCP client
// on a computer of its own, has a write-back cache, and reconnects by itself when it has something to write.
type diskClient struct {
	name   string // one letter
	host   *host  // whose socket it uses; a node may forward its requests
	disk   *adminv1.Disk
	socket string
	export string // empty if it had to promise that it remembers nothing, and so must not reconnect

	port *memnet.Port
	conn *oracle.Client // nil while it is disconnected

	cached    []int   // the places that it has yet to write
	unflushed []write // acknowledged on this connection

	history   *history // in which it last used the disk
	lastWrite stamp    // the last one that was acknowledged on this connection
	excuses   int      // model.excuses when it was attached
}

// clientStep takes a step of the client with this name.
func (s *site) clientStep(name, verb string, args []string) {
	c := s.clientNamed(name)
	switch {
	case verb == "attach": // HOST DISK
		s.attach(name, s.host(args[0]), args[1])
	case c == nil:
	case verb == "cache": // PLACE: the write stays in the client's memory
		c.cached = append(c.cached, number(args[0]))
	case verb == "write": // PLACE: without a flush
		s.logf("client %s writes: error %v", name, s.reconnecting(c, func() error { return s.writeAsClient(c, number(args[0])) }))
	case verb == "sync":
		s.logf("client %s syncs: error %v", name, s.reconnecting(c, func() error { return s.writeBack(c) }))
	case verb == "detach":
		s.detach(c)
	default:
		panic("unknown step of a client: " + verb)
	}
}

func (s *site) clientNamed(name string) *diskClient {
	if i := slices.IndexFunc(s.clients, func(c *diskClient) bool { return c.name == name }); i >= 0 {
		return s.clients[i]
	}
	return nil
}

// attach starts a client on a host's socket, after it has shut down an earlier one of that name.
func (s *site) attach(name string, h *host, diskName string) {
	if old := s.clientNamed(name); old != nil {
		s.detach(old)
	}
	if h == nil || s.hasVM(h) {
		return
	}
	server := s.serverBehind(h)
	if server == nil {
		return
	}
	i := slices.IndexFunc(server.group.Disks, func(d *adminv1.Disk) bool { return d.GetName() == diskName })
	if i < 0 {
		return
	}
	d := server.group.Disks[i]
	c := &diskClient{name: name, host: h, disk: d, socket: d.GetSocket(), export: strings.TrimSuffix(d.GetExport(), "@"),
		history: s.model.current(server.name), excuses: s.model.excuses}
	if h != server {
		c.socket = h.path("run", "export", filepath.Base(c.socket))
	}
	err := s.dial(c, c.export)
	if err != nil {
		err, c.export = s.dial(c, c.export+"@"), ""
	}
	if s.logf("client %s attaches %s at %s: error %v", name, diskName, h.name, err); err == nil {
		s.clients = append(s.clients, c)
	}
}

// serverBehind returns the host that carries out the requests to the socket of h, or nil. The model
// then knows its present content.
func (s *site) serverBehind(h *host) *host {
	if h.role == pki.RoleTarget && !writable(s.refresh(h)) {
		if !s.inContact() { // It may be forwarding to a former writer.
			return nil
		}
		h = s.servingNode()
	}
	if h == nil || !s.checkServed(h) {
		return nil
	}
	return h
}

func (s *site) dial(c *diskClient, export string) error {
	ctx, cancel := context.WithTimeout(context.Background(), writeTimeout)
	defer cancel()
	c.port = s.net.AttachWithIP("client-"+c.name, net.IPv4(192, 0, 2, c.name[0]))
	conn, err := c.port.Dial(ctx, c.socket)
	if err != nil {
		return err
	}
	c.conn, err = oracle.OpenExactly(ctx, conn, export)
	return err
}

var (
	errDisconnected = errors.New("the client is disconnected")
	errNoAnswer     = errors.New("the client got no answer")
)

// request calls use with the client's connection, and hangs up if that fails or ctx ends.
func (c *diskClient) request(ctx context.Context, use func(*oracle.Client) error) error {
	if c.conn == nil {
		return errDisconnected
	}
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, c.port.Close)()
	err := use(c.conn)
	if ctx.Err() != nil {
		err = errNoAnswer
	}
	if err != nil {
		c.hangUp()
	}
	return err
}

func (c *diskClient) hangUp() {
	c.port.Close()
	c.conn, c.unflushed, c.lastWrite = nil, nil, zeros
}

// connected reports whether the client's connection still answers.
func (c *diskClient) connected() bool {
	return c.request(context.Background(), func(conn *oracle.Client) error {
		_, err := conn.ReadAt(make([]byte, sectorSize), 0)
		return err
	}) == nil
}

func (c *diskClient) dirty() bool { return len(c.cached)+len(c.unflushed) > 0 }

// clientOn returns a client that is connected to a disk at h, or nil. It prefers the disk's writer.
func (s *site) clientOn(h *host, diskName string) (found *diskClient) {
	for _, c := range s.clients {
		if c.host == h && c.disk.GetName() == diskName && (found == nil || c.lastWrite > found.lastWrite) && c.connected() {
			found = c
		}
	}
	return found
}

// reconnecting calls use, after it has restored a lost connection if the client may do so.
func (s *site) reconnecting(c *diskClient, use func() error) error {
	if !c.connected() && c.export != "" {
		if err := s.dial(c, c.export); err != nil {
			return err
		}
	}
	return use()
}

// writeAsClient writes one block, and does not flush it.
func (s *site) writeAsClient(c *diskClient, place int) error {
	server := s.serverBehind(c.host)
	if server == nil {
		return errors.New("no host serves the client's disk")
	}
	w := write{stamp: s.model.newStamp(), disk: c.disk.GetName(), off: uint64(place) * placeSize % c.disk.GetSize(), host: server, epoch: server.group.Head.GetEpoch()}
	err := c.request(context.Background(), func(conn *oracle.Client) error { return conn.Write(w.stamp.block(), w.off, false) })
	s.logf("client %s at %s: %s place %d, stamp %d, error %v", c.name, c.host.name, w.disk, w.off/placeSize, w.stamp, err)
	now := s.writtenTo(server)
	s.model.wrote(now, w, false) // Only a flush says that it is stored.
	if err != nil {
		return err
	}
	s.checkOnlyWriter(c)
	s.checkNotStale(c, now)
	c.unflushed, c.lastWrite, c.history = append(c.unflushed, w), w.stamp, now
	return nil
}

// writeBack empties the client's cache, and flushes the disk.
func (s *site) writeBack(c *diskClient) error {
	for ; len(c.cached) > 0; c.cached = c.cached[1:] {
		if err := s.writeAsClient(c, c.cached[0]); err != nil {
			return err
		}
	}
	if err := c.request(context.Background(), (*oracle.Client).Flush); err != nil {
		return err
	}
	if server := s.serverBehind(c.host); server != nil && c.excuses == s.model.excuses {
		s.model.flushed(s.model.current(server.name), c.unflushed)
	}
	c.unflushed = nil
	return nil
}

// shutDown stores the client's data and says goodbye, and reports whether it could.
func (s *site) shutDown(c *diskClient) bool {
	if !c.connected() || s.writeBack(c) != nil {
		return false
	}
	_ = c.conn.Close() // each request has had its answer
	time.Sleep(10 * time.Millisecond)
	return true
}

// detach ends a client, cleanly if that is possible.
func (s *site) detach(c *diskClient) {
	s.shutDown(c)
	s.forget(c)
}

func (s *site) forget(c *diskClient) {
	c.port.Close()
	s.clients = slices.DeleteFunc(s.clients, func(other *diskClient) bool { return other == c })
}

// detachConnected makes way for another writer. Clients that cannot shut down lose their connection,
// and may return later.
func (s *site) detachConnected() {
	for _, c := range slices.Clone(s.clients) {
		if s.shutDown(c) {
			s.forget(c)
		} else {
			c.hangUp()
		}
	}
}

// stopOldClients ends the clients that have lost their connection. Each first tries once more to write.
func (s *site) stopOldClients() {
	for _, c := range slices.Clone(s.clients) {
		s.clientStep(c.name, "write", []string{"1"})
		s.detach(c)
	}
}

// checkOnlyWriter follows an acknowledged write. No other client at the same site may have written to
// the disk since the previous write on this connection.
func (s *site) checkOnlyWriter(c *diskClient) {
	for _, other := range s.clients {
		sameDisk := other.host.role == c.host.role && other.disk.GetName() == c.disk.GetName()
		wroteBetween := c.lastWrite != zeros && other.lastWrite > c.lastWrite
		if sameDisk && wroteBetween && c.excuses == s.model.excuses {
			fail("two writers", "client %s at %s and client %s at %s both write to %s", c.name, c.host.name, other.name, other.host.name, c.disk.GetName())
		}
	}
}

// checkNotStale follows a write that was acknowledged in the history now. No failover, failback or
// rollback may have changed the disk since the client last used it.
func (s *site) checkNotStale(c *diskClient, now *history) {
	if c.excuses != s.model.excuses {
		return
	}
	m, name, before := &s.model, c.disk.GetName(), c.history
	for _, h := range m.histories[slices.Index(m.histories, before)+1:] {
		if h.host == rollbackHost || (h.host == sourceName) != (before.host == sourceName) || h.epoch > now.epoch {
			continue
		}
		began := content{name: h.notes[0].content[name]}
		if h.continues == nil && !began.matchesAny(before.now, m.doubt) {
			fail("stale client", "client %s knows the disk of epoch %d, %v\nbut %s accepted its write after epoch %d began with %v",
				c.name, before.epoch, content{name: before.now[0][name]}, c.host.name, h.epoch, began)
		}
		before = h
	}
}
