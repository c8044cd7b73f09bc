package loopback

import (
	"net"
	"testing"
)

func TestFreePortSkipsAListener(t *testing.T) {
	l, err := net.Listen("tcp", NewAddr())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	taken := l.Addr().(*net.TCPAddr)
	if port, err := FreePort(taken.IP.String(), taken.Port); err != nil || port <= taken.Port {
		t.Errorf("with %s in use: port %d, %v", taken, port, err)
	}
}
