package blockdev

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/testkit/simulator/memnet"
)

const movingSize = 8 << 20

// movingDisk is a disk behind the gateways of three nodes. Each move copies it, so a write that the
// old server accepts too late is lost.
type movingDisk struct {
	*testing.T
	nodes   map[redoubt.NodeID]*gatewayNode
	route   Route
	era     string
	rig     *rig
	options GroupOptions // of the next rig
	shared  atomic.Bool
	// wrap, if set, replaces the connections that gateways dial.
	wrap atomic.Pointer[func(net.Conn) net.Conn]
}

type gatewayNode struct {
	*Gateway
	served
}

var nodeNames = []redoubt.NodeID{"a", "b", "c"}

func newMovingDisk(t *testing.T) *movingDisk {
	d := &movingDisk{T: t, nodes: map[redoubt.NodeID]*gatewayNode{}, era: "one"}
	dir, err := os.MkdirTemp("", "gw") // short enough for a socket
	d.check(err)
	var wg sync.WaitGroup
	for _, name := range nodeNames {
		path := filepath.Join(dir, string(name))
		g := NewGateway(GatewayOptions{Name: "g", Node: name, Guests: path + ".clients", Dial: func(_ context.Context, to redoubt.NodeID) (net.Conn, error) {
			near, far, err := connectedSockets()
			if err != nil {
				return nil, err
			}
			wg.Go(func() { ServeGatewayPeer(t.Context(), far, name, func(string) *Gateway { return d.nodes[to].Gateway }) })
			if wrap := d.wrap.Load(); wrap != nil {
				near = (*wrap)(near)
			}
			return near, nil
		}}, Route{})
		d.nodes[name] = &gatewayNode{g, served{sock: path}}
		l, err := ListenUnix(path)
		d.check(err)
		wg.Go(func() { _ = g.Serve(l) })
	}
	t.Cleanup(func() {
		for _, n := range d.nodes {
			d.check(n.Close())
		}
		wg.Wait()
		d.closeServer()
		d.check(os.RemoveAll(dir))
	})
	d.open("a", nil)
	return d
}

func connectedSockets() (near, far net.Conn, err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, nil, err
	}
	defer l.Close()
	if near, err = net.Dial("tcp", l.Addr().String()); err == nil {
		far, err = l.Accept()
	}
	return near, far, err
}

func (d *movingDisk) check(err error) {
	d.Helper()
	if err != nil {
		d.Fatal(err)
	}
}

func (d *movingDisk) until(what string, ok func() bool) {
	d.Helper()
	for end := time.Now().Add(time.Minute); !ok(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			d.Fatalf("timed out waiting for %s", what)
		}
	}
}

func (d *movingDisk) content() []byte { return content(d, d.rig.g.Volumes()[0]) }

func (d *movingDisk) closeServer() {
	d.check(d.route.Server.Close())
	d.rig.close(d)
}

func (d *movingDisk) open(at redoubt.NodeID, data []byte) {
	d.rig = newRig(d, d.options, nil, movingSize)
	d.check(d.rig.disks[0].WriteAt(data, 0))
	d.route = Route{Epoch: d.route.Epoch + 1, Node: at, Server: NewServer(ServerOptions{Shared: d.shared.Load})}
	d.check(d.route.Server.Add(Export{Name: "d1", Volume: d.rig.g.Volumes()[0], Description: "disk", Era: d.era}))
	d.resume()
}

func (d *movingDisk) pause() {
	d.nodes[d.route.Node].SetRoute(Route{Epoch: d.route.Epoch})
	d.route.Server.AwaitIdle()
}

func (d *movingDisk) resume() {
	for name, n := range d.nodes {
		if name == d.route.Node {
			n.SetRoute(Route{Epoch: d.route.Epoch, Server: d.route.Server})
		} else {
			n.SetRoute(Route{Epoch: d.route.Epoch, Node: d.route.Node})
		}
	}
}

func (d *movingDisk) move(to redoubt.NodeID) {
	d.pause()
	data := d.content()
	d.closeServer()
	d.open(to, data)
}

// client returns a client on a node that has had a reply.
func (d *movingDisk) client(on redoubt.NodeID) *client {
	c := d.nodes[on].client(d.T, "d1")
	d.check(c.nc.SetDeadline(time.Now().Add(2 * time.Minute)))
	c.do(0, cmdFlush, 0, 0, nil)
	return c
}

// TestQEMUFollowsMoves runs qemu-io on every node. It does not reconnect, uses structured replies, and
// checks what it reads.
func TestQEMUFollowsMoves(t *testing.T) {
	needTool(t, "qemu-utils", "qemu-io")
	d := newMovingDisk(t)
	d.shared.Store(true)
	var running atomic.Int32
	for i, name := range nodeNames {
		args := []string{"-f", "raw", "nbd+unix:///d1?socket=" + d.nodes[name].sock}
		for round := 1; round <= 8; round++ {
			for _, verb := range []string{"aio_write", "aio_read"} {
				for j, size := range []int{512, 4096, 70001, 600 << 10} {
					args = append(args, "-c", fmt.Sprintf("%s -q -P %d %d %d", verb, 4*round+j, i<<21+j<<17, size))
				}
				args = append(args, "-c", "aio_flush")
			}
		}
		running.Add(1)
		go func() {
			defer running.Add(-1)
			if out, err := exec.CommandContext(t.Context(), "qemu-io", args...).CombinedOutput(); err != nil || len(out) > 0 {
				t.Errorf("qemu-io on node %s: %v\n%s", name, err, out)
			}
		}()
	}
	for i := 1; running.Load() > 0; i++ {
		d.until("a write", func() bool { return d.rig.j.Head().LSN > 0 || running.Load() == 0 })
		d.pause() // an abandoned move
		d.resume()
		d.move(nodeNames[i%3])
	}
	t.Logf("%d moves", d.route.Epoch-1)
}

func TestMoveWithinARequest(t *testing.T) {
	d := newMovingDisk(t)
	c := d.client("a")
	for _, tc := range []struct {
		off   uint64
		fails bool
	}{{512, false}, {movingSize - 512, true}} {
		data := bytes.Repeat([]byte("1234567"), 500_000)
		input := append(header(cmdFlagFUA, cmdWrite, 7, tc.off, uint32(len(data))), data...)
		at := 0
		for i, end := range []int{5, 11, 20, 1_500_000, 2_000_000, 2_600_000} {
			c.send(input[at:end])
			at = end
			d.move(nodeNames[(i+1)%3])
		}
		c.send(input[at:])
		if cookie, errno, _ := c.answer(0); cookie != 7 || (errno != 0) != tc.fails {
			t.Fatalf("write at %d: cookie %d, error %d", tc.off, cookie, errno)
		}
		want := make([]byte, movingSize)
		copy(want[512:], data)
		if diff := differ(d.content(), want); diff != "" {
			t.Fatal(diff)
		}
	}
}

func TestMoveWhileAClientReadsNoReplies(t *testing.T) {
	for _, on := range nodeNames {
		d := newMovingDisk(t)
		c := d.client(on)
		data := bytes.Repeat([]byte("1234567"), 100_000)
		c.do(0, cmdWrite, 0, uint32(len(data)), data)
		const reads = 30
		for i := range uint64(reads) {
			c.send(header(0, cmdRead, i, i, 600_000))
		}
		d.until("a read", func() bool { return d.rig.g.Stats().Disks[0].Reads > 0 })
		d.move("b")
		seen := map[uint64]bool{}
		for range reads {
			i, errno, got := c.answer(600_000)
			if errno != 0 || seen[i] || !bytes.Equal(got, data[i:i+600_000]) {
				t.Fatalf("on node %s, the reply to read %d is wrong or repeated (error %d)", on, i, errno)
			}
			seen[i] = true
		}
		c.do(0, cmdFlush, 0, 0, nil) // fails on a surplus reply
	}
}

// delayingConn holds back data that contains "delayed", and never delivers its Close.
type delayingConn struct {
	net.Conn
	held chan<- delayed
}

type delayed struct {
	net.Conn
	data []byte
}

func (c delayingConn) Write(p []byte) (int, error) {
	if !bytes.Contains(p, []byte("delayed")) {
		return c.Conn.Write(p)
	}
	c.held <- delayed{c.Conn, bytes.Clone(p)}
	return len(p), nil
}

func (c delayingConn) Close() error { return c.SetReadDeadline(time.Now()) }

// delayWrite sends a write from node b that does not reach the serving node.
func (d *movingDisk) delayWrite() (*client, delayed) {
	held := make(chan delayed, 1)
	wrap := func(nc net.Conn) net.Conn {
		d.Cleanup(func() { nc.Close() })
		return delayingConn{nc, held}
	}
	d.wrap.Store(&wrap)
	c := d.client("b")
	d.wrap.Store(nil)
	c.send(header(0, cmdWrite, 1, 0, 7), []byte("delayed"))
	return c, <-held
}

func TestDelayedWriteDoesNotFollowItsRepetition(t *testing.T) {
	d := newMovingDisk(t)
	c, late := d.delayWrite()
	d.check(late.SetReadDeadline(time.Now())) // only node b sees the connection fail
	if cookie, errno, _ := c.answer(0); cookie != 1 || errno != 0 {
		t.Fatalf("cookie %d, error %d", cookie, errno)
	}
	c.do(0, cmdWrite, 0, 7, []byte("current"))
	d.check(late.SetReadDeadline(time.Time{}))
	_, _ = late.Write(late.data)
	_, _ = late.Read(make([]byte, 1)) // the reply, or the end of the connection
	if got := d.content()[:7]; string(got) != "current" {
		t.Errorf("the disk has %q", got)
	}
}

func TestRestartedGatewayEndsItsOldConnections(t *testing.T) {
	d := newMovingDisk(t)
	var conns []net.Conn
	for i, id := range []string{"before", "after"} {
		nc, _, err := d.nodes["b"].connect(t.Context(), "a", peerRequest{Op: opForward, Epoch: 1, terms: terms{Export: "d1", Era: d.era, Gateway: id, Client: uint64(i)}})
		d.check(err)
		t.Cleanup(func() { nc.Close() })
		conns = append(conns, nc)
	}
	_, _ = conns[0].Write(header(0, cmdFlush, 1, 0, 0))
	if n, _ := conns[0].Read(make([]byte, 1)); n > 0 {
		t.Error("the old connection is still served")
	}
}

// newSimulatedDisk uses the simulator's network. connect returns a client on node a.
func newSimulatedDisk(t *testing.T) (d *movingDisk, network *memnet.Network, connect func() (*client, error)) {
	d, network = &movingDisk{T: t, nodes: map[redoubt.NodeID]*gatewayNode{}, era: "one"}, memnet.New()
	for _, name := range nodeNames {
		port := network.Attach(string(name))
		g := NewGateway(GatewayOptions{Dial: func(ctx context.Context, to redoubt.NodeID) (net.Conn, error) {
			nc, err := port.Dial(ctx, string(to)+":1")
			if wrap := d.wrap.Load(); wrap != nil && err == nil {
				nc = (*wrap)(nc)
			}
			return nc, err
		}}, Route{})
		d.nodes[name] = &gatewayNode{Gateway: g}
		peers, err := port.Listen(string(name) + ":1")
		d.check(err)
		clients, err := port.Listen("/" + string(name))
		d.check(err)
		go func() { _ = g.Serve(clients) }()
		go func() {
			for nc, err := peers.Accept(); err == nil; nc, err = peers.Accept() {
				go ServeGatewayPeer(t.Context(), nc, "a", func(string) *Gateway { return g })
			}
		}()
		t.Cleanup(func() {
			d.check(peers.Close())
			d.check(g.Close())
		})
	}
	d.open("a", nil)
	t.Cleanup(d.closeServer)
	return d, network, func() (*client, error) {
		nc, err := network.Attach("a").Dial(t.Context(), "/a")
		d.check(err)
		_, err = negotiate(nc, "d1")
		return &client{t: t, nc: nc}, err
	}
}

func TestForwardedClientResumesAfterAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, network, connect := newSimulatedDisk(t)
		d.move("b")
		held := make(chan delayed, 1)
		d.wrap.Store(new(func(nc net.Conn) net.Conn { return delayingConn{nc, held} }))
		c, err := connect()
		d.check(err)
		c.send(header(0, cmdWrite, 1, 0, 7), []byte("delayed"))
		<-held // TCP does not retransmit it during the test.
		d.wrap.Store(nil)

		time.Sleep(time.Minute)
		if d.rig.j.Head().LSN > 0 {
			t.Fatal("the write was repeated although the node was only slow")
		}
		network.Cut("a", "b")
		time.Sleep(peerTimeout + 2*probeEvery)
		network.Heal()
		time.Sleep(peerTimeout + 2*probeEvery)
		if d.rig.j.Head().LSN == 0 {
			t.Fatal("the write still waits although the node responds again")
		}
		c.want(0, 1)
	})
}

// The node is so slow that it fails some probes, so the gateway reconnects while the flush is running.
func TestOverloadedNodeFailsNoForwardedRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, _, connect := newSimulatedDisk(t)
		end := time.Now().Add(10 * time.Minute)
		d.options.AfterSync = func(ctx context.Context, _ redoubt.LSN) error { return uptime.Sleep(ctx, time.Until(end)) }
		d.move("b")
		c, err := connect()
		d.check(err)
		c.do(0, cmdWrite, 0, 3, []byte("one"))
		var dials atomic.Int32
		d.wrap.Store(new(func(nc net.Conn) net.Conn {
			if dials.Add(1)%5 < 2 {
				time.Sleep(2 * peerTimeout)
			}
			return nc
		}))
		c.request(flush1)
		time.Sleep(time.Until(end) + time.Minute)
		c.want(0, flush1)
		if _, got := c.do(0, cmdRead, 0, 3, nil); string(got) != "one" { // fails on a surplus reply
			t.Errorf("the disk has %q", got)
		}
	})
}

func TestGatewayWaitsOutAPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, network, connect := newSimulatedDisk(t)
		c, err := connect()
		d.check(err)
		c.do(0, cmdWrite, 0, 3, []byte("one"))
		network.Cut("a", "b")
		d.move("b")
		c.send(header(0, cmdWrite, 1, 3, 3), []byte("two"))
		if _, err := connect(); err == nil {
			t.Error("a new client is accepted although the disks are unreachable")
		}
		time.Sleep(10 * time.Minute)
		network.Heal()
		c.answer(0)
		d.move("a")
		if _, got := c.do(0, cmdRead, 0, 6, nil); string(got) != "onetwo" {
			t.Errorf("the disk has %q", got)
		}
	})
}

func TestTakeoverDisconnectsWithoutAnyServer(t *testing.T) {
	d := newMovingDisk(t)
	c, _ := d.delayWrite()
	d.nodes["b"].SetRoute(Route{Epoch: 2, Since: 2, Node: "c"})
	if !c.ended() {
		t.Error("the client is still connected")
	}
}

func TestGatewaysKeepGenerationsApart(t *testing.T) {
	d := newMovingDisk(t)
	for _, on := range nodeNames {
		d.client(on).nc.Close() // without a goodbye
	}
	d.move("b")
	var clients []*client
	for _, on := range nodeNames {
		clients = append(clients, d.client(on))
	}
	d.pause()
	for _, c := range clients {
		c.send(header(0, cmdWrite, 1, 0, 5), []byte("stale"))
	}
	d.era = "two" // the routes do not show this, as after a reboot
	d.move("c")
	for i, on := range nodeNames {
		clients[i].gone()
		for _, export := range []string{"d1", "d1@one"} {
			if _, err := d.nodes[on].try(t, export); err == nil || !strings.Contains(err.Error(), "generation one") {
				t.Errorf("reconnecting to %s on node %s: %v", export, on, err)
			}
		}
		if c := d.nodes[on].client(t, "d1@"); c.description != "disk, two" || c.size != movingSize {
			t.Errorf("node %s offers %+v", on, c.agreed)
		}
	}
	if head := d.rig.j.Head(); head.LSN != 0 {
		t.Errorf("the new generation has writes up to %s", head)
	}
}

func TestClientOfOneEpoch(t *testing.T) {
	d := newMovingDisk(t)
	near, far, err := connectedSockets()
	d.check(err)
	defer near.Close()
	d.nodes["a"].ServeInEpoch(far, 1)
	_, err = negotiate(near, "d1")
	d.check(err)
	c := &client{t: t, nc: near}
	d.pause()
	d.resume()
	c.do(0, cmdFlush, 0, 0, nil)
	d.pause()
	c.send(header(0, cmdFlush, 1, 0, 0))
	d.move("b")
	if n, _ := near.Read(make([]byte, 1)); n > 0 {
		t.Error("the client got a reply after the move")
	}
}

func TestForwardedGoodbye(t *testing.T) {
	d := newMovingDisk(t)
	c := d.client("b")
	c.send(slices.Concat(header(0, cmdWrite, 1, 0, 4), []byte("last"), header(0, cmdDisc, 2, 0, 0)))
	if _, errno, _ := c.answer(0); errno != 0 || !c.ended() {
		t.Fatalf("error %d, or the connection is still open", errno)
	}
	d.era = "two"
	d.move("c")
	d.client("b") // the process is no longer remembered
}

func TestUsersOnOtherNodes(t *testing.T) {
	d := newMovingDisk(t)
	self := guestOf(d.client("a").nc, "d1").String()
	d.client("b")
	users := func() Users { return d.nodes["a"].Users(d.route.Server, "d1") }
	if n := d.route.Server.Clients("d1"); n != 2 {
		t.Errorf("%d clients, want 2", n)
	}
	d.until("both programs", func() bool { return slices.Equal(users().Programs, []string{self, self + " on node b"}) })
	broken := func(nc net.Conn) net.Conn { nc.Close(); return nc }
	d.wrap.Store(&broken)
	if u := users(); u.Unknown != 1 {
		t.Errorf("while node b is unreachable: %+v", u)
	}
}

// scripted is a connection with fixed input.
type scripted struct {
	net.Conn
	in  io.Reader
	out bytes.Buffer
}

func newScripted(input []byte) *scripted {
	nc, _ := net.Pipe()
	return &scripted{Conn: nc, in: bytes.NewReader(input)}
}

func (s *scripted) Read(p []byte) (int, error)  { return s.in.Read(p) }
func (s *scripted) Write(p []byte) (int, error) { return s.out.Write(p) }

// FuzzForwarder checks that a forwarder that gets no reply loses no input, and survives any reply.
func FuzzForwarder(f *testing.F) {
	f.Add(append(header(0, cmdWrite, 9, 0, 2), 1, 2, 3), appendSimple(nil, 0, 0))
	f.Add(header(0, cmdRead, 9, 0, 2), appendChunk(nil, chunkDone, chunkOffsetData, 0, 1<<30))
	f.Fuzz(func(t *testing.T, requests, replies []byte) {
		s := &session{Conn: newScripted(requests)}
		fw := newForwarder(s, newScripted(nil))
		if fw.run(t.Context()) == nil {
			if got, _ := io.ReadAll(s); !bytes.Equal(got, requests) {
				t.Fatalf("the input is now %x", got)
			}
		}
		fw.node = newScripted(replies)
		_ = fw.relayReplies()
	})
}

func FuzzGatewayPeer(f *testing.F) {
	f.Add([]byte(`{"op":"describe","epoch":1}`))
	f.Add([]byte(`{"op":"users","export":"d1"}`))
	f.Add([]byte(`{"op":"forward","epoch":1,"export":"d1","generation":"one","client":1}`))
	g := NewGateway(GatewayOptions{}, Route{Epoch: 1, Server: NewServer(ServerOptions{})})
	f.Fuzz(func(t *testing.T, body []byte) {
		sent := newScripted(nil)
		_, _ = peerConn(sent).Greet(), peerConn(sent).Send(frameRequest, body)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond) // a later epoch is waited for
		defer cancel()
		nc := newScripted(sent.out.Bytes())
		ServeGatewayPeer(ctx, nc, "b", func(string) *Gateway { return g })
		got := peerConn(newScripted(nc.out.Bytes()))
		if err := got.Greet(); err != nil {
			t.Fatal(err)
		}
		if typ, _, err := got.Receive(); typ != frameReply && typ != frameError {
			t.Fatalf("frame %d: %v", typ, err)
		}
	})
}
