package rescue

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

// Network is a static network configuration. The zero value selects DHCP.
type Network = config.Network

// links configures the network interfaces of the image.
type links struct {
	name string    // of the interface that is configured
	dhcp *exec.Cmd // keeps renewing its lease
}

// connect gives n to one interface after another, until one of the addresses answers.
func (l *links) connect(ctx context.Context, n Network, site []string) error {
	l.release()
	if reach(ctx, site, 0) == nil { // The operator has set up a VLAN or a bond in the shell.
		return nil
	}
	err := errors.New("no network interface has a link")
	// A switch may block a port for half a minute after the link has come up.
	for _, patience := range []time.Duration{5 * time.Second, 5 * time.Second, 40 * time.Second} {
		for _, name := range linked(ctx) {
			if err = l.configure(name, n); err == nil {
				err = reach(ctx, site, patience)
			}
			if err == nil {
				return nil
			}
			l.release()
		}
	}
	return refuse("reach the secondary site", "check the cable and the address; for a VLAN or a bond, use the shell on Alt-F2", "%v", err)
}

// linked switches all interfaces on, and returns those that have a link. It waits a while for the first.
func linked(ctx context.Context) (names []string) {
	for try := 0; try < 25 && len(names) == 0 && uptime.Sleep(ctx, 200*time.Millisecond) == nil; try++ {
		all, _ := net.Interfaces() // the caller reports that there is none
		for _, i := range all {
			if i.Flags&net.FlagUp == 0 {
				_ = ip("link", "set", i.Name, "up")
			} else if i.Flags&(net.FlagRunning|net.FlagLoopback) == net.FlagRunning {
				names = append(names, i.Name)
			}
		}
	}
	return names
}

func (l *links) configure(name string, n Network) error {
	if l.name = name; !n.Address.IsValid() {
		l.dhcp = exec.Command("/bin/busybox", "udhcpc", "-f", "-t", "0", "-T", "2", "-i", name, "-s", "/etc/dhcp.sh")
		return l.dhcp.Start()
	}
	err := ip("addr", "add", n.Address.String(), "dev", name)
	if err == nil && n.Gateway.IsValid() {
		err = ip("route", "replace", "default", "via", n.Gateway.String(), "dev", name)
	}
	if err == nil && n.DNS.IsValid() {
		err = os.WriteFile("/etc/resolv.conf", fmt.Appendf(nil, "nameserver %s\n", n.DNS), 0o644)
	}
	return err
}

// release undoes configure. If that fails, so does the next attempt to connect.
func (l *links) release() {
	if l.dhcp != nil && l.dhcp.Process != nil {
		_, _ = l.dhcp.Process.Kill(), l.dhcp.Wait()
	}
	if l.name != "" {
		_ = ip("addr", "flush", "dev", l.name, "scope", "global")
	}
	*l = links{}
}

func ip(args ...string) error {
	if out, err := exec.Command("/bin/busybox", append([]string{"ip"}, args...)...).CombinedOutput(); err != nil {
		return fmt.Errorf("ip %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}

// reach tries each address at least once, until one accepts a connection.
func reach(ctx context.Context, addrs []string, patience time.Duration) (err error) {
	for end := time.Now().Add(patience); ; {
		for _, addr := range addrs {
			_, addr = netmux.Split(addr)
			var c net.Conn
			if c, err = (&net.Dialer{Timeout: 3 * time.Second}).DialContext(ctx, "tcp", addr); err == nil {
				return c.Close()
			}
		}
		if !time.Now().Before(end) || uptime.Sleep(ctx, 250*time.Millisecond) != nil {
			return err
		}
	}
}
