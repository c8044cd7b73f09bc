package blockdev

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
)

func TestUsersAreNamed(t *testing.T) {
	sv := serve(t, ServerOptions{Guests: t.TempDir() + "/guests"}, newRig(t, GroupOptions{}, nil, 1<<20))
	sv.turn("one")
	c := sv.client(t, "d1")
	c.do(0, cmdFlush, 0, 0, nil) // the handshake is over at the server, too
	if u := sv.s.Users("d1"); len(u.Programs) != 1 || !strings.Contains(u.Programs[0], fmt.Sprintf("(process %d)", os.Getpid())) || u.Unknown != 0 {
		t.Errorf("%+v", u)
	}
}

// The server takes a moment to notice that a client has gone, such as an iSCSI share just before a failover.
func TestAClientThatHasHungUpIsNoUser(t *testing.T) {
	sv := serve(t, ServerOptions{Guests: t.TempDir() + "/guests"}, newRig(t, GroupOptions{}, nil, 1<<20))
	sv.turn("one")
	for range 10 {
		c := sv.client(t, "d1")
		c.do(0, cmdFlush, 0, 0, nil)
		sock := c.nc.(*net.UnixConn)
		if err := errors.Join(sock.CloseRead(), sock.CloseWrite()); err != nil {
			t.Fatal(err)
		}
		if u := sv.s.Users("d1"); len(u.Programs)+len(u.Unflushable) > 0 {
			t.Fatalf("%+v", u)
		}
	}
}
