package ship

import (
	"net"
	"testing"
)

// tunnelled is a connection of the host 192.0.2.7.
type tunnelled struct {
	net.Conn
	relay string
}

func (c tunnelled) Via() string       { return c.relay }
func (tunnelled) LocalAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 7), Port: 4711} }

func TestHostBehindARelayKeepsItsAddress(t *testing.T) {
	for relay, want := range map[string]string{"r1": "192.0.2.7", "": "pipe"} {
		near, far := net.Pipe()
		go func() { _, _ = exchange(tunnelled{near, relay}, Hello{}) }()
		go func() { _, _ = near.Read(make([]byte, 64)) }() // the preface: a pipe has no buffer
		in := &inbound{conn: newConn(far, 0), ctx: t.Context()}
		if err := in.readHello(); err != nil || in.hello.From != want {
			t.Errorf("through %q: from %q, %v", relay, in.hello.From, err)
		}
		far.Close()
	}
}
