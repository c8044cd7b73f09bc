package netmux_test

import (
	"context"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// follow lets cred look at its files and connections at each time sent.
func follow(t *testing.T, cred *pki.Credentials) (look func(time.Time)) {
	tick, done := make(chan time.Time), make(chan struct{})
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		defer close(done)
		cred.Follow(ctx, tick, slog.New(slog.DiscardHandler))
	}()
	t.Cleanup(func() { cancel(); <-done })
	return func(at time.Time) { tick <- at }
}

// pair opens a connection and returns both ends.
func pair(t *testing.T, m *netmux.Mux, l net.Listener, cred *pki.Credentials) (there, here net.Conn) {
	t.Helper()
	here, err := netmux.Dial(t.Context(), m.Addr().String(), netmux.ProtoShip, cred)
	if err != nil {
		t.Fatal(err)
	}
	if there, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { here.Close(); there.Close() })
	return there, here
}

// open reports whether a byte gets from one end to the other.
func open(from, to net.Conn) bool {
	_ = to.SetReadDeadline(time.Now().Add(10 * time.Second))
	if _, err := from.Write([]byte{1}); err != nil {
		return false
	}
	_, err := io.ReadFull(to, make([]byte, 1))
	return err == nil
}

// A connection ends with its peer's certificate, whichever side looks, and not for
// a clock that is wrong for a moment.
func TestConnectionsEndWithTheirCertificates(t *testing.T) {
	c := newCerts(t)
	server, client := c.of(pki.RoleTarget, "n1"), c.of(pki.RoleSource, "s1")
	m, log := listen(t, server, netmux.Limits{})
	l := m.Listener(netmux.ProtoShip)
	for name, cred := range map[string]*pki.Credentials{"server": server, "client": client} {
		there, here := pair(t, m, l, client)
		look := follow(t, cred)
		look(time.Now().Add(2 * time.Hour))
		look(time.Now())
		look(time.Now().Add(2 * time.Hour))
		look(time.Now())
		if !open(here, there) || !open(there, here) {
			t.Fatalf("%s: ended by a clock that was wrong for a moment", name)
		}
		for range 3 { // the third is taken when the second is through
			look(time.Now().Add(2 * time.Hour))
		}
		if open(here, there) || open(there, here) {
			t.Errorf("%s: an ended certificate's connection lives on", name)
		}
	}
	if !log.has("certificate is no longer accepted") {
		t.Error("nothing is logged")
	}
}

// Who holds a certificate of an authority that was taken out of ca.crt is shut out,
// and nobody else.
func TestConnectionsEndWithTheirAuthority(t *testing.T) {
	old, young := newCerts(t), newCerts(t)
	server, thief := old.of(pki.RoleTarget, "n1"), old.of(pki.RoleSource, "s1")
	m, _ := listen(t, server, netmux.Limits{})
	l := m.Listener(netmux.ProtoShip)
	look := follow(t, server)
	stolen, used := pair(t, m, l, thief)

	young.of(pki.RoleTarget, "n1")
	dir, next := filepath.Join(old.dir, "target-n1"), filepath.Join(young.dir, "target-n1")
	for _, f := range []string{pki.NodeCertFile, pki.NodeKeyFile, pki.CACertFile} {
		if err := os.Rename(filepath.Join(next, f), filepath.Join(dir, f)); err != nil {
			t.Fatal(err)
		}
	}
	look(time.Now())
	good, user := pair(t, m, l, young.of(pki.RoleSource, "s1"))
	for range 3 {
		look(time.Now())
	}
	if open(used, stolen) {
		t.Error("the connection of the old authority's certificate lives on")
	}
	if !open(user, good) {
		t.Error("the connection of the new one's ended, too")
	}
}

// A receiver that reads nothing for a while, and says that it lives, is not dead.
func TestPushingBackIsNotDeath(t *testing.T) {
	t.Parallel()
	c := newCerts(t)
	m, _ := listen(t, c.of(pki.RoleTarget, "n1"), netmux.Limits{})
	there, here := pair(t, m, m.Listener(netmux.ProtoShip), c.of(pki.RoleSource, "s1"))
	const size = 64 << 20 // more than the sockets' buffers
	sent := make(chan error, 1)
	go func() {
		_, err := here.Write(make([]byte, size))
		sent <- err
	}()
	select {
	case err := <-sent:
		t.Fatalf("sent to nobody who reads: %v", err)
	case <-time.After(12 * time.Second): // the user timeout, and a probe
	}
	if n, err := io.CopyN(io.Discard, there, size); err != nil {
		t.Errorf("after %d bytes: %v", n, err)
	}
	if err := <-sent; err != nil {
		t.Error(err)
	}
}
