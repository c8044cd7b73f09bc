package serverbed

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"
	"time"

	"github.com/redoubt-dr/redoubt/systest/lan"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

// The network exists only in the namespace of a virt.Host, and has no route out.
const (
	Bridge     = "lan"
	SiteAddr   = "192.0.2.1" // of the host
	ServerAddr = "192.0.2.7"
)

// NewNetwork creates Bridge on a host.
func NewNetwork(h *virt.Host) Network {
	h.Run("sh", "-ec", `ip link add $0 address 02:00:00:00:00:01 type bridge; ip address add $1/24 dev $0; ip link set $0 up
		for filter in /proc/sys/net/ipv4/conf/*/rp_filter; do echo 0 >$filter; done`, Bridge, SiteAddr)
	return Network{Host: h, Bridge: Bridge}
}

// Network reaches the guest that has ServerAddr on a bridge, be it the server or a copy.
type Network struct {
	Host   *virt.Host
	Bridge string
	Addr   string // of the guest, if it is not ServerAddr
}

// Dial connects to a TCP port of the guest.
func (n Network) Dial(ctx context.Context, port string) (net.Conn, error) {
	d := net.Dialer{Timeout: 10 * time.Second, LocalAddr: &net.TCPAddr{IP: net.ParseIP(SiteAddr)}}
	if n.Addr != "" {
		d.LocalAddr = nil
	}
	d.Control = func(_, _ string, c syscall.RawConn) (err error) {
		if err := c.Control(func(fd uintptr) { err = syscall.BindToDevice(int(fd), n.Bridge) }); err != nil {
			return err
		}
		return err
	}
	return lan.InNamespace(n.Host.Namespace(), func() (net.Conn, error) {
		return d.DialContext(ctx, "tcp", net.JoinHostPort(cmp.Or(n.Addr, ServerAddr), port))
	})
}

// Run has the guest's shell run a line, and returns what it prints. A status other than 0 is an
// error. A process that is left in the background must redirect its output.
func (n Network) Run(ctx context.Context, line string, stdin []byte) (string, error) {
	c, err := n.Dial(ctx, "23")
	if err != nil {
		return "", err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	if _, err := c.Write(append([]byte(line+"\n"), stdin...)); err != nil {
		return "", err
	}
	_ = c.(*net.TCPConn).CloseWrite() // the answer decides
	answer, err := io.ReadAll(c)
	out, ok := strings.CutSuffix(string(answer), "\n000")
	if !ok {
		return out, fmt.Errorf("%s# %s: failed (connection: %v); output and exit status:\n%s", Name, line, err, out)
	}
	return strings.TrimSpace(out), nil
}

// Forward connects the clients of l to a port of the guest, until l is closed.
func (n Network) Forward(ctx context.Context, l net.Listener, port string) {
	for client, err := l.Accept(); err == nil; client, err = l.Accept() {
		go func() {
			defer client.Close()
			defer context.AfterFunc(ctx, func() { client.Close() })()
			guest, err := n.Dial(ctx, port)
			if err != nil {
				return
			}
			go func() {
				defer guest.Close()
				_, _ = io.Copy(guest, client)
			}()
			_, _ = io.Copy(client, guest)
		}()
	}
}
