package console

import (
	"net"
	"os"
	"testing"
)

func TestOtherUsersAreKeptOut(t *testing.T) {
	for uid, want := range map[int]bool{os.Getuid(): true, os.Getuid() + 1: false} {
		l := must(net.Listen("tcp4", "127.0.0.1:0"))
		defer l.Close()
		defer must(net.Dial("tcp", l.Addr().String())).Close()
		c, err := OnlyUsers(l, []int{uid}, func(why error) { t.Log(why); l.Close() }).Accept()
		if err == nil {
			c.Close()
		}
		if (err == nil) != want {
			t.Errorf("for uid %d: %v", uid, err)
		}
	}
}
