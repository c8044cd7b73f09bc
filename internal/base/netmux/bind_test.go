package netmux

import (
	"net"
	"testing"
)

// 192.0.2.1 and 2001:db8::1 are addresses for documentation: no host has them.
func TestBindBeforeTheAddressIsThere(t *testing.T) {
	for _, addr := range []string{"192.0.2.1:0", "[2001:db8::1]:0"} {
		if l, err := net.Listen("tcp", addr); err == nil {
			l.Close()
			t.Skip("not applicable: this host binds any address")
		}
		l, err := Bind(addr)
		if err != nil {
			if other, v6 := net.Listen("tcp", "[::1]:0"); v6 != nil && addr[0] == '[' {
				t.Log("there is no IPv6: ", v6)
				continue
			} else if v6 == nil {
				other.Close()
			}
			t.Fatal(err)
		}
		if !Absent(l.Addr()) {
			t.Errorf("%s is said to be here", l.Addr())
		}
		l.Close()
	}
	l, err := Bind("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if Absent(l.Addr()) {
		t.Error("the loopback address is said to be absent")
	}
}
