package netmux_test

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

func TestDialSelf(t *testing.T) {
	cred := newCerts(t).of(pki.RoleTarget, "t1")
	m, _ := listen(t, cred, netmux.Limits{})
	expect := func(what string, err, want error) {
		t.Helper()
		if !errors.Is(err, want) {
			t.Fatalf("%s: got %v, want %v", what, err, want)
		}
	}
	_, err := m.DialSelf(t.Context(), netmux.ProtoShip)
	expect("without a listener", err, redoubt.ErrUnavailable)
	m.Listener(netmux.ProtoShip, pki.RoleSource)
	_, err = m.DialSelf(t.Context(), netmux.ProtoShip)
	expect("with another role", err, redoubt.ErrDenied)

	l, accepted := m.Listener(netmux.ProtoShip, pki.RoleTarget), make(chan net.Conn, 1)
	go func() {
		c, _ := l.Accept() // DialSelf fails too
		accepted <- c
	}()
	client, err := m.DialSelf(t.Context(), netmux.ProtoShip)
	expect("dial", err, nil)
	defer client.Close()
	server := <-accepted
	if id := server.(interface{ Identity() pki.Identity }).Identity(); id != cred.Identity() {
		t.Errorf("the server's peer is %s", id)
	}
	expect("set a deadline", client.SetDeadline(time.Unix(1, 0)), nil)
	_, err = client.Read(make([]byte, 1))
	expect("read after the deadline", err, os.ErrDeadlineExceeded)
	expect("clear the deadline", client.SetDeadline(time.Time{}), nil)

	// The server answers and closes before the client reads anything.
	go func() { _, _ = client.Write([]byte("abc")) }()
	for range 3 {
		_, err = io.CopyN(server, server, 1)
		expect("echo", err, nil)
	}
	expect("close", server.Close(), nil)
	if got, err := io.ReadAll(client); string(got) != "abc" || err != nil {
		t.Errorf("read %q, %v", got, err)
	}
	_, err = client.Write([]byte("d"))
	expect("write to a closed server", err, io.ErrClosedPipe)

	expect("close the port", m.Close(), nil)
	_, err = m.DialSelf(t.Context(), netmux.ProtoShip)
	expect("after Close", err, redoubt.ErrUnavailable)
}
