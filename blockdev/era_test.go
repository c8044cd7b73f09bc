package blockdev

import (
	"bytes"
	"errors"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pojntfx/go-nbd/pkg/protocol"

	"github.com/redoubt-dr/redoubt"
)

// turn ends the era of all exports.
func (sv *served) turn(era string) {
	sv.s.Begin(func(string) string { return era }, func() {})
}

// ended reports whether the server has closed the connection.
func (c *client) ended() bool {
	c.nc.SetDeadline(time.Now().Add(20 * time.Second))
	_, err := c.nc.Read(make([]byte, 1))
	return errors.Is(err, io.EOF)
}

func (sv *served) try(t *testing.T, export string) (*client, error) {
	t.Helper()
	c := sv.dial(t)
	var err error
	c.agreed, err = negotiate(c.nc, export)
	return c, err
}

// TestNoClientSeesTwoEras: this process is a program that connects again by itself.
func TestNoClientSeesTwoEras(t *testing.T) {
	guests := filepath.Join(t.TempDir(), "guests")
	sv := serve(t, ServerOptions{Guests: guests}, newRig(t, GroupOptions{}, nil, 1<<20))
	sv.turn("one")
	old := sv.client(t, "d1")
	if errno, _ := old.do(0, cmdWrite, 0, 4096, bytes.Repeat([]byte{1}, 4096)); errno != 0 {
		t.Fatalf("write: %d", errno)
	}
	sv.turn("one")
	if errno, _ := old.do(0, cmdFlush, 0, 0, nil); errno != 0 {
		t.Fatalf("the era is the same, and the connection has ended: %d", errno)
	}
	sv.turn("two")
	if !old.ended() {
		t.Fatal("a connection goes on in another era")
	}
	if _, err := sv.try(t, "d1"); err == nil || !strings.Contains(err.Error(), "connected in export generation one") {
		t.Errorf("a program that lost its connection to another era is served again: %v", err)
	}
	if _, err := sv.try(t, "d1@one"); err == nil || !strings.Contains(err.Error(), "one has ended") {
		t.Errorf("the era that is over: %v", err)
	}
	if out, err := exec.Command("nbdinfo", "--size", "nbd+unix:///d1?socket="+sv.sock).CombinedOutput(); err != nil && !errors.Is(err, exec.ErrNotFound) {
		t.Errorf("another program: %v %s", err, out)
	}

	// The next life of the daemon knows it, too.
	next := openGuests(guests, sv.s.log)
	who := guestOf(old.nc, "d1")
	if err := next.enter(who, "two", false); !errors.Is(err, redoubt.ErrFenced) || redoubt.Hint(err) == "" {
		t.Errorf("after a restart: %v", err)
	}

	// Who names the era knows what he does, and who says goodbye keeps nothing.
	c, err := sv.try(t, "d1@")
	if err != nil {
		t.Fatal(err)
	}
	c.send(header(0, protocol.TRANSMISSION_TYPE_REQUEST_DISC, 0, 0, 0))
	if !c.ended() {
		t.Error("no end after a goodbye")
	}
	sv.turn("three")
	// The server notes the goodbye when it has closed the socket.
	for end := time.Now().Add(time.Minute); time.Now().Before(end); {
		if _, err = sv.try(t, "d1"); err == nil {
			break
		}
		time.Sleep(10 * time.Millisecond)
	}
	if err != nil {
		t.Errorf("a program that had said goodbye: %v", err)
	}
}

// A program that was turned away for want of a place, and asked again, has not been a client.
func TestRefusedClientsKeepNoEra(t *testing.T) {
	sv := serve(t, ServerOptions{Guests: filepath.Join(t.TempDir(), "guests"), MaxConns: 1}, newRig(t, GroupOptions{}, nil, 1<<20))
	sv.turn("one")
	served := sv.client(t, "d1")
	c := sv.dial(t)
	c.hello(3)
	for range 2 {
		if typ, _ := c.option(protocol.NEGOTIATION_ID_OPTION_GO, goData("d1")); typ == protocol.NEGOTIATION_TYPE_REPLY_ACK {
			t.Fatal("there is no place, and it is served")
		}
	}
	c.nc.Close()
	for sv.s.Conns() > 1 {
		time.Sleep(time.Millisecond)
	}
	served.send(header(0, protocol.TRANSMISSION_TYPE_REQUEST_DISC, 0, 0, 0))
	if !served.ended() {
		t.Error("no end after a goodbye")
	}
	for sv.s.Conns() > 0 {
		time.Sleep(time.Millisecond)
	}
	sv.turn("two")
	if _, err := sv.try(t, "d1"); err != nil {
		t.Errorf("it has said goodbye: %v", err)
	}
}

// A client that comes while one era has ended and the next has not begun waits, and
// is told what holds then.
func TestClientsWaitForTheNextEra(t *testing.T) {
	sv := serve(t, ServerOptions{}, newRig(t, GroupOptions{}, nil, 1<<20))
	sv.g.SetReadOnly(redoubt.ErrFenced)
	got := make(chan agreed, 1)
	sv.s.Begin(func(string) string { return "two" }, func() {
		c := sv.dial(t)
		go func() {
			a, err := negotiate(c.nc, "d1")
			if err != nil {
				t.Error(err)
			}
			got <- a
		}()
		for sv.s.Conns() == 0 {
			time.Sleep(time.Millisecond)
		}
		sv.g.SetReadOnly(nil)
	})
	if a := <-got; a.flags&flagReadOnly != 0 {
		t.Error("it was told of the state before")
	}
}

// The kernel keeps the description of what a device was attached to, and takes no other
// one at a reconnection, which a new program makes for an old mount.
func TestDescriptionsTellEras(t *testing.T) {
	sv := serve(t, ServerOptions{}, newRig(t, GroupOptions{}, nil, 1<<20))
	describe := func(era string) string {
		t.Helper()
		sv.turn(era)
		c := sv.dial(t)
		c.hello(3)
		typ, infos := c.option(protocol.NEGOTIATION_ID_OPTION_INFO, goData("d1", protocol.NEGOTIATION_TYPE_INFO_DESCRIPTION))
		if typ != protocol.NEGOTIATION_TYPE_REPLY_ACK || len(infos) != 3 {
			t.Fatalf("info: %#x %q", typ, infos)
		}
		return string(infos[2])
	}
	one := describe("one")
	if again := describe("one"); again != one {
		t.Errorf("in one era %q and %q", one, again)
	}
	if two := describe("two"); two == one {
		t.Errorf("two eras are both %q", two)
	}
}
