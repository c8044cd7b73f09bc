package loopback

import (
	"net"
	"os"
	"testing"
)

func TestOtherUsersAreKeptOut(t *testing.T) {
	for _, addr := range []string{"127.0.0.1:0", "[::1]:0"} {
		t.Run(addr, func(t *testing.T) {
			for admitted, want := range map[int]bool{os.Getuid(): true, os.Getuid() + 1: false} {
				l, err := net.Listen("tcp", addr)
				if err != nil && addr[0] == '[' {
					return // IPv6 is turned off.
				} else if err != nil {
					t.Fatal(err)
				}
				defer l.Close()
				client, err := net.Dial("tcp", l.Addr().String())
				if err != nil {
					t.Fatal(err)
				}
				defer client.Close()
				c, err := OnlyUsers(l, func(uid int) bool { return uid == admitted }, func(why error) { t.Log(why); l.Close() }).Accept()
				if err == nil {
					c.Close()
				}
				if (err == nil) != want {
					t.Errorf("for uid %d: %v", admitted, err)
				}
			}
		})
	}
}
