package tunnel

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

func TestHostThatNamesOnlyARelay(t *testing.T) {
	w := newWorld(t)
	older := w.daemon(pki.RoleTarget, "t2") // takes no lines
	t1, _ := w.node("t1", older.addr)
	r, stop := w.relay("r1", w.deadEnd(), t1.addr)

	untold := NewHost([]string{r.entry()}, netmux.Direct, w.daemon(pki.RoleSource, "s0").cred, w.log)
	w.through("r1", w.dials(untold, untold.Nodes()[0]))

	h, _ := w.host("s1", r.entry())
	w.until("a node that nobody has listed", func() bool { return slices.Contains(h.Nodes(), older.addr) })
	if c := w.through("r1", w.dials(h, "t2@"+older.addr)); c.RemoteAddr().String() != older.addr {
		t.Errorf("errors would speak of %s", c.RemoteAddr())
	}
	stop()
	if _, err := w.dials(h, t1.addr)(); !errors.Is(err, redoubt.ErrUnavailable) {
		t.Errorf("without its relay: %v", err)
	}
}

func TestHostLeavesAFrozenRelayAndReturns(t *testing.T) {
	w := newWorld(t)
	t1, n := w.node("t1")
	r1, _ := w.relay("r1", t1.addr)
	r2, stop := w.relay("r2", t1.addr)
	var frozen atomic.Bool
	r1.addr = w.freezer(r1.addr, &frozen)
	h, _ := w.host("s1", t1.addr, r1.entry(), r2.entry())
	w.until("both lines", func() bool { return len(n.Ways(h.cred.Identity())) == 3 })
	dial := w.dials(h, t1.addr)
	c := w.through("r1", dial)

	frozen.Store(true)
	w.through("r2", dial)
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	if _, err := c.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("the tunnel through the frozen relay: %v", err)
	}
	stop()
	w.through("", dial)
	frozen.Store(false)
	w.through("r1", dial)
}

func TestHostGoesDirectWhenTheRelayHasNoLink(t *testing.T) {
	w := newWorld(t)
	t1, _ := w.node("t1")
	r, _ := w.relay("r1", w.deadEnd())
	h, _ := w.host("s1", r.entry(), t1.addr)
	w.through("", w.dials(h, t1.addr))
}

func TestNodeCallsHosts(t *testing.T) {
	w := newWorld(t)
	t1, n := w.node("t1")
	r, stop := w.relay("r1", t1.addr)
	w.host("s1", r.entry())
	s2, leave := w.host("s2", r.entry())
	nowhere := w.deadEnd() // both advertise it
	call := func(name string) func() (net.Conn, error) {
		return func() (net.Conn, error) {
			return n.Ways(pki.Identity{Role: pki.RoleSource, Name: name}).Dial(t.Context(), netmux.At(name, nowhere), netmux.ProtoShip, t1.cred)
		}
	}
	w.through("r1", call("s1"))
	w.through("r1", call("s2"))

	stop()
	w.run(NewRelay(r.port, []string{t1.addr}, netmux.Direct, r.cred, w.log).Run)
	w.through("r1", call("s2"))
	leave()
	w.until("the node to forget a host", func() bool { return n.Ways(s2.cred.Identity()) == nil })
	w.through("r1", call("s1"))
}

func TestNodeWantsAVoucherForThisRelay(t *testing.T) {
	w := newWorld(t)
	t1, n := w.node("t1")
	c, err := netmux.Dial(t.Context(), t1.addr, netmux.ProtoCallback, w.daemon(pki.RoleRelay, "r2").cred)
	w.must(err)
	defer c.Close()
	l := newLine(c)
	l.send(frameLine, message{})
	vouch := func(host, relay string) pki.Identity {
		cred := w.daemon(pki.RoleSource, host).cred
		s, err := cred.Sign(voucherContext, []byte(relay))
		w.must(err)
		l.send(frameLine, message{Voucher: &s})
		return cred.Identity()
	}
	foreign := vouch("s1", "relay/r1")
	own := vouch("s2", "relay/r2")
	w.until("the second voucher", func() bool { return n.Ways(own) != nil })
	if n.Ways(foreign) != nil {
		t.Error("a relay is in the way to a host that has not named it")
	}
}

func TestRelayIsNoOpenProxy(t *testing.T) {
	w := newWorld(t)
	t1, _ := w.node("t1")
	r, _ := w.relay("r1", t1.addr)
	other := w.listen(func(net.Conn) { t.Error("the relay has connected to what is no node") })
	for _, c := range []struct {
		role           pki.Role
		relay, to, why string
	}{
		{pki.RoleSource, r.entry(), other, "as a node of the secondary site"},
		{pki.RoleSource, "relay/r2@" + r.addr, t1.addr, "a different daemon, relay/r1"},
		{pki.RoleViewer, r.entry(), t1.addr, "viewer"},
	} {
		dial := w.dials(NewHost([]string{c.relay}, netmux.Direct, w.daemon(c.role, "x").cred, w.log), c.to)
		w.until(c.why, func() bool {
			_, err := dial()
			if !errors.Is(err, redoubt.ErrUnavailable) || errors.Is(err, redoubt.ErrDenied) {
				t.Fatalf("%s: %v", c.why, err)
			}
			return strings.Contains(err.Error(), c.why)
		})
	}
}

func TestApplicantsArePassedOn(t *testing.T) {
	w := newWorld(t)
	t1, _ := w.node("t1")
	heard := make(chan int64, 64)
	t1.port.HandleApplicants(func(c *tls.Conn) {
		n, _ := io.Copy(io.Discard, c)
		heard <- n
	})
	silent := w.listen(func(c net.Conn) { _, _ = io.Copy(io.Discard, c) })
	r, _ := w.relay("r1", silent, w.deadEnd(), t1.addr)
	key, err := pki.NewApplicant(t.TempDir())
	w.must(err)
	apply := func(protos ...string) bool {
		cfg := pki.ApplicantTLS(key.Proof, time.Now(), func(_, _ *x509.Certificate) error { return nil }) // wants a node
		cfg.NextProtos = protos
		c, err := tls.Dial("tcp", r.addr, cfg)
		if err == nil {
			_, _ = c.Write(make([]byte, 4*maxApplication)) // is cut short
			c.Close()
		}
		return err == nil
	}
	w.until("a node", func() bool { return apply(netmux.ProtoJoin) })
	if n := <-heard; n == 0 || n > maxApplication {
		t.Errorf("%d bytes of a stranger have reached the node", n)
	}
	if apply(netmux.ProtoJoin, netmux.ProtoShip) {
		t.Error("a stranger has reached the node with another protocol")
	}
}
