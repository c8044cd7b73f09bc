package loopback

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"strings"
)

// OnlyUsers returns l, a TCP listener on a loopback address, for the processes of the users that admits
// accepts. It closes all other connections, and passes the reason to refused.
func OnlyUsers(l net.Listener, admits func(uid int) bool, refused func(error)) net.Listener {
	return &userListener{l, admits, refused}
}

type userListener struct {
	net.Listener
	admits  func(uid int) bool
	refused func(error)
}

func (l *userListener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		uid, err := userOf(c)
		if err == nil && l.admits(uid) {
			return c, nil
		}
		if err == nil {
			err = fmt.Errorf("the connection belongs to another local user, uid %d", uid)
		}
		l.refused(err)
		_ = c.Close()
	}
}

// socketTables list the kernel's TCP sockets. An IPv6 socket can also have an IPv4 connection.
var socketTables = []struct {
	path string
	form func(net.IP) net.IP
}{{"/proc/net/tcp", net.IP.To4}, {"/proc/net/tcp6", net.IP.To16}}

// userOf returns who owns the other end of a connection within this machine.
func userOf(c net.Conn) (uid int, err error) {
	const established = "01"
	from, to := c.RemoteAddr().(*net.TCPAddr), c.LocalAddr().(*net.TCPAddr)
	for range 5 { // a reading may miss a line while the table changes
		for _, t := range socketTables {
			table, err := os.ReadFile(t.path)
			if err != nil && !errors.Is(err, fs.ErrNotExist) { // The protocol may be turned off.
				return 0, err
			}
			entry := " " + procAddress(t.form(from.IP), from.Port) + " " + procAddress(t.form(to.IP), to.Port) + " " + established + " "
			if _, rest, ok := strings.Cut(string(table), entry); ok {
				var queues, timer, retransmits string
				_, err := fmt.Sscan(rest, &queues, &timer, &retransmits, &uid)
				return uid, err
			}
		}
	}
	return 0, fmt.Errorf("no local process owns the connection from %s", from)
}

func procAddress(ip net.IP, port int) (text string) {
	for ; len(ip) > 0; ip = ip[4:] {
		text += fmt.Sprintf("%08X", binary.NativeEndian.Uint32(ip))
	}
	return fmt.Sprintf("%s:%04X", text, port)
}
