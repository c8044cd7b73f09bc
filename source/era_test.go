package source

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/ship"
)

// oldClient speaks NBD as a program does that knows no eras. All of them are of this
// process, so a second one is a client that connects again by itself.
type oldClient struct {
	net.Conn
	t *testing.T
}

func (g *Group) client(t *testing.T, export string) (*oldClient, error) {
	t.Helper()
	return connectOld(t, "unix", g.exports.socket, export)
}

func connectOld(t *testing.T, network, address, export string) (*oldClient, error) {
	t.Helper()
	nc, err := net.Dial(network, address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { nc.Close() })
	nc.SetDeadline(time.Now().Add(time.Minute))
	const noZeroes = 3 // and fixed newstyle
	if _, err := io.ReadFull(nc, make([]byte, 18)); err != nil {
		t.Fatal(err)
	}
	b := append(binary.BigEndian.AppendUint32(nil, noZeroes), "IHAVEOPT\x00\x00\x00\x01"...) // EXPORT_NAME
	if _, err := nc.Write(append(binary.BigEndian.AppendUint32(b, uint32(len(export))), export...)); err != nil {
		t.Fatal(err)
	}
	_, err = io.ReadFull(nc, make([]byte, 10)) // size and flags, or the end
	return &oldClient{nc, t}, err
}

// write returns the server's error number, or how the connection ended.
func (c *oldClient) write() (uint32, error) {
	b := binary.BigEndian.AppendUint32(nil, 0x25609513)
	b = binary.BigEndian.AppendUint64(append(b, 0, 0, 0, 1), 7)
	b = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, 0), 512)
	if _, err := c.Write(append(b, make([]byte, 512)...)); err != nil {
		return 0, err
	}
	answer := make([]byte, 16)
	_, err := io.ReadFull(c, answer)
	return binary.BigEndian.Uint32(answer[4:]), err
}

func (c *oldClient) mustWrite(what string) {
	c.t.Helper()
	if errno, err := c.write(); errno != 0 || err != nil {
		c.t.Fatalf("%s: errno %d, %v", what, errno, err)
	}
}

func (c *oldClient) mustBeOver(what string) {
	c.t.Helper()
	if errno, err := c.write(); err == nil {
		c.t.Fatalf("%s: an old connection is served, errno %d", what, errno)
	}
}

func refused(t *testing.T, g *Group, what string, exports ...string) {
	t.Helper()
	for _, x := range exports {
		if c, err := g.client(t, x); err == nil {
			errno, err := c.write()
			t.Fatalf("%s: a client of before is served again as %s; a write: errno %d, %v", what, x, errno, err)
		}
	}
}

// fencedBy is what the secondary says when it has taken over at the head.
func fencedBy(g *Group) ship.Welcome {
	r, head := g.Role(), g.journal.Head()
	e := r.Epoch + 1
	return ship.Welcome{Epoch: e, Writer: "target/t1", Lineage: append(r.Lineage[:len(r.Lineage):len(r.Lineage)], redoubt.Fork{Epoch: e, Parent: r.Epoch, At: head.LSN})}
}

// failOverAndBack has the secondary take over at the head, and give production back.
func failOverAndBack(t *testing.T, g *Group, between func(what string)) {
	t.Helper()
	w := fencedBy(g)
	if err := g.fenced().enter(w); err != nil {
		t.Fatal(err)
	}
	between("fenced")
	g.authority.step.Lock()
	err := g.replica().follow(ship.Hello{Epoch: w.Epoch, Lineage: w.Lineage})
	g.authority.step.Unlock()
	if err != nil {
		t.Fatal(err)
	}
	between("a replica")
	if err := g.writer().takeOver(fencedBy(g)); err != nil {
		t.Fatal(err)
	}
}

// TestClientsOfBeforeAFailover: whoever was connected before the secondary took over
// knows a disk that is gone. It must not write when production is back, on its old
// connection, or on one that it makes by itself.
func TestClientsOfBeforeAFailover(t *testing.T) {
	cfg := nbdConfig(t, "")
	h, g := openOne(t, cfg)
	old, err := g.client(t, "d1")
	if err != nil {
		t.Fatal(err)
	}
	old.mustWrite("before")
	names := []string{"d1", "d1@" + g.exports.era(g.Role(), 1)}
	failOverAndBack(t, g, func(what string) {
		old.mustBeOver(what)
		refused(t, g, what, names...)
		names = append(names, "d1@"+g.exports.era(g.Role(), 1))
	})
	old.mustBeOver("after the failback")
	refused(t, g, "after the failback", names...)
	if err := h.Close(); err != nil {
		t.Fatal(err)
	}
	h, g = openOne(t, cfg)
	defer func() { h.Close() }()
	refused(t, g, "after a restart", names...)
	now, err := g.client(t, "d1@"+g.exports.era(g.Role(), 1))
	if err != nil {
		t.Fatalf("one that knows what it connects to: %v", err)
	}
	now.mustWrite("after the failback")
}

// TestHandedOverClientsKeepToTheirEra has the secondary take over while the daemon
// starts anew.
func TestHandedOverClientsKeepToTheirEra(t *testing.T) {
	cfg := nbdConfig(t, "")
	h, g := openOne(t, cfg)
	c, err := g.client(t, "d1")
	if err != nil {
		t.Fatal(err)
	}
	c.mustWrite("before")
	restart := func(meanwhile func()) {
		t.Helper()
		conns, err := h.HandOver()
		if err != nil || len(conns) != 1 {
			t.Fatalf("%d connections are handed over, %v", len(conns), err)
		}
		h, g = openOne(t, cfg)
		meanwhile()
		h.Adopt(conns)
	}
	defer func() { h.Close() }()
	restart(func() {})
	c.mustWrite("after a restart in the same era")
	restart(func() { failOverAndBack(t, g, func(string) {}) })
	c.mustBeOver("after a restart and a failover")
}

// TestClientsOfALifeWithoutEras: one that knew no eras hands its clients over to this
// one. They go on, but not with another file in the place of their disk.
func TestClientsOfALifeWithoutEras(t *testing.T) {
	cfg := nbdConfig(t, "")
	h, g := openOne(t, cfg)
	defer func() { h.Close() }()
	c, err := g.client(t, "d1")
	if err != nil {
		t.Fatal(err)
	}
	upgrade := func(meanwhile func()) {
		t.Helper()
		c.mustWrite("before")
		conns, err := h.HandOver()
		if err != nil || len(conns) != 1 {
			t.Fatalf("%d connections are handed over, %v", len(conns), err)
		}
		conns[0].Disk = g.exports.diskBehind("d1")
		meanwhile()
		h, g = openOne(t, cfg)
		h.Adopt(conns)
	}
	upgrade(func() {})
	upgrade(func() {
		path := cfg.Groups[0].Disks[0].Path
		if err := errors.Join(os.WriteFile(path+".new", make([]byte, 1<<20), 0o600), os.Rename(path+".new", path)); err != nil {
			t.Fatal(err)
		}
	})
	c.mustBeOver("with another image")
}

// TestAWriterThatGoesOnKeepsItsClients: the group is protected again, or compared,
// under a new epoch, and nobody else has written.
func TestAWriterThatGoesOnKeepsItsClients(t *testing.T) {
	h, g := openOne(t, nbdConfig(t, ""))
	defer h.Close()
	c, err := g.client(t, "d1")
	if err != nil {
		t.Fatal(err)
	}
	c.mustWrite("before")
	w := fencedBy(g)
	w.Writer, w.Anew = "source/host1", w.Epoch
	if err := errors.Join(g.writer().enter(w), g.writer().beginDecided()); err != nil {
		t.Fatal(err)
	}
	if e := g.Role().Epoch; e != 2 {
		t.Fatalf("epoch %d", e)
	}
	c.mustWrite("protected again")
}

// TestClientsOfADeletedGroup: anybody may have written before it is made again.
func TestClientsOfADeletedGroup(t *testing.T) {
	cfg := nbdConfig(t, "")
	h, g := openOne(t, cfg)
	defer h.Close()
	old, err := g.client(t, "d1")
	if err != nil {
		t.Fatal(err)
	}
	old.mustWrite("before")
	if err := g.fenced().enter(fencedBy(g)); err != nil {
		t.Fatal(err)
	}
	gc := cfg.Groups[0]
	_, err = h.Remove(t.Context(), gc.Name, "root", true)
	if err := errors.Join(err, h.cfg.Purge(gc), h.Add(gc, func(*Group) error { return nil })); err != nil {
		t.Fatal(err)
	}
	refused(t, h.Groups()[0], "in a new group of that name", "d1")
}

// A script that waits for the status to say "writable" and then connects must not be disconnected.
func TestWriterIsReportedOnlyOnceClientsCanConnect(t *testing.T) {
	h, g := openOne(t, nbdConfig(t, ""))
	defer h.Close()
	w := fencedBy(g)
	if err := g.fenced().enter(w); err != nil {
		t.Fatal(err)
	}
	cancelled := w.Lineage[len(w.Lineage)-1]
	cancelled.Epoch++
	w.Epoch, w.Lineage = cancelled.Epoch, append(w.Lineage, cancelled)
	done, era := make(chan error, 1), g.exports.server.Exports()[0].Era
	// While this function runs, the server cannot switch to the new era.
	g.exports.server.Begin(func(string) string { return era }, func() {
		go func() { done <- g.writer().takeOver(w) }()
		for g.journal.Epoch() != w.Epoch && len(done) == 0 {
			time.Sleep(time.Millisecond)
		}
		time.Sleep(50 * time.Millisecond)
		if g.Role().Mode == ModeWriter {
			t.Error("the host is reported as the writer, but a new client would still be disconnected")
		}
	})
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	c, err := g.client(t, "d1")
	if err != nil {
		t.Fatal(err)
	}
	c.mustWrite("after the cancelled failover")
}

// A client over TCP cannot be recognised, so all of them are refused while an old one could come back.
func TestTCPClientsOfBeforeAFailover(t *testing.T) {
	cfg := nbdConfig(t, "127.0.0.1:0")
	h, g := openOne(t, cfg)
	defer func() { h.Close() }()
	restart := func() {
		t.Helper()
		if err := h.Close(); err != nil {
			t.Fatal(err)
		}
		h, g = openOne(t, cfg)
	}
	expect := func(what, export string, admitted bool) {
		t.Helper()
		c, err := connectOld(t, "tcp", g.exports.remote().Addr.String(), export)
		if admitted != (err == nil) {
			t.Fatalf("%s: connecting to %q: %v", what, export, err)
		}
		if admitted {
			c.mustWrite(what)
		}
	}
	expect("at first", "d1", true)
	restart()
	expect("after a restart in the same generation", "d1", true)
	restart() // The client is cut off before the generation ends.
	failOverAndBack(t, g, func(what string) { expect(what, "d1", false) })
	expect("after the failback", "d1", false)
	restart()
	expect("after a restart", "d1", false)
	expect("a new client", g.RefusedNames()["d1"], true)
	if _, err := g.client(t, "d1"); err != nil {
		t.Fatalf("a new local client: %v", err)
	}

	if changed, err := g.ReadmitClients(); !changed || err != nil {
		t.Fatalf("readmitting: changed %t, %v", changed, err)
	}
	restart()
	expect("once readmitted", "d1", true)
	if changed, err := g.ReadmitClients(); changed || err != nil || len(g.RefusedNames()) > 0 {
		t.Fatalf("readmitting again: changed %t, %v, refused %v", changed, err, g.RefusedNames())
	}
	failOverAndBack(t, g, func(string) {})
	expect("after the next failback", "d1", false)
}
