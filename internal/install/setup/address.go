package setup

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

// findAddress completes Advertise with a host and a port.
func (m *Member) findAddress() error {
	if _, port, err := net.SplitHostPort(m.Advertise); err == nil {
		if m.Listen == "" && port != config.DefaultPort {
			m.Listen = "0.0.0.0:" + port
		}
		return nil
	}
	host, port, _ := net.SplitHostPort(m.Listen)
	if net.ParseIP(host).IsUnspecified() {
		host = ""
	}
	if host = cmp.Or(m.Advertise, host); host == "" {
		host = ownAddress(m.registrars)
	}
	if host == "" {
		return &redoubt.Error{Op: "find this computer's IP address", Err: redoubt.ErrNotFound, Hint: "give the address with --advertise HOST"}
	}
	m.Advertise = net.JoinHostPort(host, cmp.Or(port, config.DefaultPort))
	return nil
}

// ownAddress returns the local address that routes to the nodes, or else that of the default route,
// or else the first global one.
func ownAddress(nodes []string) string {
	for _, node := range nodes {
		_, node = netmux.Split(node)
		if c, err := net.DialTimeout("udp", node, 5*time.Second); err == nil { // asks for a route, and sends nothing
			defer c.Close()
			return c.LocalAddr().(*net.UDPAddr).IP.String()
		}
	}
	all, _ := net.InterfaceAddrs()
	for _, a := range append(defaultRouteAddresses(), all...) {
		if n, ok := a.(*net.IPNet); ok && n.IP.IsGlobalUnicast() {
			return n.IP.String()
		}
	}
	return ""
}

// defaultRoute matches a default route in /proc/net/route or /proc/net/ipv6_route, and captures its interface.
var defaultRoute = regexp.MustCompile(`(?m)^(\S+)\t0{8}\t(?:\S+\t){5}0{8}\t|^0{32} 00 .* (\S+)$`)

// defaultRouteAddresses returns the addresses of the interfaces that have a default route. The kernel
// lists the preferred route first.
func defaultRouteAddresses() (all []net.Addr) {
	for _, file := range []string{"/proc/net/route", "/proc/net/ipv6_route"} {
		table, _ := os.ReadFile(file) // it is missing if the protocol is turned off
		for _, m := range defaultRoute.FindAllStringSubmatch(string(table), -1) {
			if device, err := net.InterfaceByName(m[1] + m[2]); err == nil && device.Flags&net.FlagLoopback == 0 {
				addresses, _ := device.Addrs() // the caller has other candidates
				all = append(all, addresses...)
			}
		}
	}
	return all
}

// withNewAddress returns the configuration of a site's first node with Advertise as its address, and
// sets newConfig. It returns old if the address is the same, or if changing it takes more than
// replacing the two values that WriteConfig wrote.
func (m *Member) withNewAddress(old *config.Config) (*config.Config, error) {
	_, port, _ := net.SplitHostPort(old.Advertise)
	address := m.Advertise
	if _, _, err := net.SplitHostPort(address); err != nil {
		address = net.JoinHostPort(address, port)
	}
	bound, _, _ := net.SplitHostPort(old.Listen)
	everywhere := bound == "" || net.ParseIP(bound).IsUnspecified()
	listensThere := old.Listen == address || everywhere && strings.HasSuffix(address, ":"+port)
	if !listensThere || len(old.Target.Bootstrap) != 1 {
		return old, nil
	}
	if m.Advertise = address; address == old.Advertise {
		return old, nil
	}
	content, err := os.ReadFile(m.ConfigPath)
	if err != nil {
		return nil, err
	}
	text := string(content)
	for _, format := range []string{"advertise: %q", "address: %q"} {
		from := fmt.Sprintf(format, old.Advertise)
		if strings.Count(text, from) != 1 {
			return old, nil
		}
		text = strings.Replace(text, from, fmt.Sprintf(format, address), 1)
	}
	cfg, err := config.Parse([]byte(text))
	if err != nil {
		return nil, &redoubt.Error{Op: "change the address in", Object: m.ConfigPath, Err: err, Hint: "correct --advertise; nothing was changed"}
	}
	m.newConfig = []byte(text)
	return cfg, nil
}

// changeAddress puts the new address into the node's certificate, for clients that check it. The
// configuration comes last, so that a second run completes an interrupted change.
func (m *Member) changeAddress(cred *pki.Credentials) error {
	signer, err := cred.Signer(cred.Trust().Signer)
	if err != nil {
		return err
	}
	cert, err := signer.Issue(cred.Certificate().Leaf, cred.Identity(), m.newcomer().Hosts, time.Now(), enrol.Life)
	if err != nil {
		return err
	}
	if err := cred.Install(cred.Trust(), cert); err != nil {
		return err
	}
	return m.rewriteConfig(m.newConfig)
}

// rewriteConfig replaces the content of the configuration file, and keeps its owner and mode.
func (m *Member) rewriteConfig(text []byte) error {
	path, err := filepath.EvalSymlinks(m.ConfigPath)
	var old syscall.Stat_t
	if err := errors.Join(err, syscall.Stat(path, &old)); err != nil {
		return err
	}
	if err := vfs.WriteOutput(path, text, 0o600, true); err != nil {
		return err
	}
	return errors.Join(os.Chown(path, int(old.Uid), int(old.Gid)), os.Chmod(path, os.FileMode(old.Mode).Perm()))
}
