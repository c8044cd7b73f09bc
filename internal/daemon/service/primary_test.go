package service

import (
	"net"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/source"
)

// A source that ships nothing is in contact while one node of the secondary answers,
// also when the others take the whole time of a question. A node that was heard, on a
// stream or not, was seen.
func TestLinkOfASource(t *testing.T) {
	ago := func(d time.Duration) time.Time { return time.Now().Add(-d) }
	writer, replica := source.Role{Mode: source.ModeWriter}, source.Role{Mode: source.ModeReplica}
	for name, c := range map[string]struct {
		st        source.Status
		connected bool
		seen      bool
	}{
		"follows":                     {source.Status{Role: replica, ContactAt: ago(time.Second)}, true, true},
		"follows, two nodes are away": {source.Status{Role: replica, ContactAt: ago(11 * time.Second)}, true, true},
		"follows, without contact":    {source.Status{Role: replica, ContactAt: ago(time.Minute)}, false, true},
		"never had contact":           {source.Status{Role: replica}, false, false},
		"unprotected":                 {source.Status{Role: writer, Hold: ship.Hold{State: "Unprotected"}, ContactAt: ago(time.Second)}, true, true},
		"paused, without contact":     {source.Status{Role: writer, Hold: ship.Hold{State: "Paused"}, ContactAt: ago(time.Minute)}, false, true},
		"ships":                       {source.Status{Role: writer, Sender: &ship.SenderStatus{Connected: true, Heard: ago(0)}}, true, true},
		"the stream broke":            {source.Status{Role: writer, Sender: &ship.SenderStatus{Heard: ago(time.Minute)}}, false, true},
		"a new stream does not begin": {source.Status{Role: writer, Sender: &ship.SenderStatus{}, ContactAt: ago(time.Minute)}, false, true},
		"between two streams":         {source.Status{Role: writer, ContactAt: ago(time.Second)}, false, true},
	} {
		if l := sourceLink(c.st); l.Connected != c.connected || (l.LastContact != nil) != c.seen || l.Peer != "" {
			t.Errorf("%s: %v", name, l)
		}
	}
}

func TestRemoteURI(t *testing.T) {
	at := func(ip string) net.Addr { return &net.TCPAddr{IP: net.ParseIP(ip), Port: 10809} }
	for _, c := range []struct {
		r         source.Remote
		advertise string
		want      string
	}{
		{source.Remote{}, "host1:7700", ""},
		{source.Remote{Addr: at("127.0.0.1")}, "host1:7700", "nbd://127.0.0.1:10809/d"},
		{source.Remote{Addr: at("10.0.0.5"), TLS: true}, "host1:7700", "nbds://10.0.0.5:10809/d"},
		{source.Remote{Addr: at("0.0.0.0"), TLS: true}, "host1.example.net:7700", "nbds://host1.example.net:10809/d"},
		{source.Remote{Addr: at("::"), TLS: true}, "[2001:db8::1]:7700", "nbds://[2001:db8::1]:10809/d"},
		{source.Remote{Addr: at("::1"), TLS: true}, "host1:7700", "nbds://[::1]:10809/d"},
	} {
		if got := remoteURI("d", c.r, c.advertise); got != c.want {
			t.Errorf("%+v: %q, want %q", c.r, got, c.want)
		}
	}
}
