package console

import (
	"encoding/binary"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
)

// OnlyUsers returns l, a listener on 127.0.0.1, for the processes of these users; refused is told of
// the other connections. A secret alone does not keep other users of a machine out: they see the
// browser's command line, and a browser shows its cookies to every port of an address.
func OnlyUsers(l net.Listener, uids []int, refused func(error)) net.Listener {
	return &userListener{l, uids, refused}
}

type userListener struct {
	net.Listener
	uids    []int
	refused func(error)
}

func (l *userListener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		uid, err := userOf(c)
		if err == nil && slices.Contains(l.uids, uid) {
			return c, nil
		}
		if err == nil {
			err = fmt.Errorf("the connection belongs to another local user, uid %d", uid)
		}
		l.refused(err)
		_ = c.Close()
	}
}

// userOf returns who owns the other end of a connection within this machine.
func userOf(c net.Conn) (uid int, err error) {
	const established = "01"
	entry := " " + procAddress(c.RemoteAddr()) + " " + procAddress(c.LocalAddr()) + " " + established + " "
	for range 5 { // a reading may miss a line while the table changes
		table, err := os.ReadFile("/proc/net/tcp")
		if err != nil {
			return 0, err
		}
		if _, rest, ok := strings.Cut(string(table), entry); ok {
			var queues, timer, retransmits string
			_, err := fmt.Sscan(rest, &queues, &timer, &retransmits, &uid)
			return uid, err
		}
	}
	return 0, fmt.Errorf("no local process owns the connection from %s", c.RemoteAddr())
}

func procAddress(a net.Addr) string {
	tcp := a.(*net.TCPAddr)
	return fmt.Sprintf("%08X:%04X", binary.NativeEndian.Uint32(tcp.IP.To4()), tcp.Port)
}
