package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/config"
	"github.com/redoubt-dr/redoubt/internal/enrol"
)

// machine is the one that `site init` and `join` set up: what it is called, where it is
// reached, and the configuration that says so.
type machine struct {
	*app
	name, advertise, listen string
	config, dataDir, runDir string
	noStart                 bool
	relays                  relayFlag

	role       pki.Role
	nodes      []string // of the site; none: it founds one
	registrars []string // where it asks for its certificate
	configured bool     // there is a configuration, which stays as it is

	dataDirInUse string // data_dir of the configuration, with its default
}

func (m *machine) flags(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&m.name, "name", "", "its name at the site; default: the host name up to its first dot")
	f.StringVar(&m.advertise, "advertise", "", "HOST[:PORT] at which both sites reach it; default: one of its IP addresses")
	f.StringVar(&m.listen, "listen", "", "the key listen of the configuration")
	f.StringVar(&m.dataDir, "data-dir", "", "the key data_dir of the configuration")
	f.StringVar(&m.runDir, "run-dir", "", "the key run_dir of the configuration")
	f.StringVar(&m.config, "config", config.DefaultPath, "the configuration: written unless it is there")
	f.BoolVar(&m.noStart, "no-start", false, "leave systemd alone")
}

func (m *machine) hasDaemon() bool { return m.role.RunsDaemon() }

// survey fills in what the flags leave open, and refuses what would fail later, when a token is spent.
func (m *machine) survey(c *cobra.Command, role pki.Role, nodes []string) (err error) {
	m.role, m.nodes, m.registrars = role, nodes, m.relays.or(nodes)
	if len(m.relays) > 0 && m.hasDaemon() && role != pki.RoleSource {
		return usage(c, "leave --relay out", "the token is for the role %s, which needs a route of its own to the nodes", role)
	}
	host, _ := os.Hostname() // without one the name is refused below
	host, _, _ = strings.Cut(host, ".")
	if !m.hasDaemon() {
		if m.name = cmp.Or(m.name, host); m.identity == defaultIdentity {
			return usage(c, "name a folder for its certificate: --identity DIR", "the token is for the role %s, not for a source or a node", role)
		}
		return nil
	}
	if cfg, err := config.Load(m.config); err == nil {
		return m.adopt(c, cfg)
	} else if errors.Is(err, fs.ErrPermission) {
		return &redoubt.Error{Op: "read", Object: m.config, Err: redoubt.ErrDenied, Hint: "run this as root"}
	} else if !errors.Is(err, redoubt.ErrNotFound) {
		return err
	}
	m.name = cmp.Or(m.name, host)
	if m.identity, err = filepath.Abs(m.identity); err != nil {
		return err
	}
	if err := m.findAddress(); err != nil {
		return err
	}
	cfg, err := config.Parse(m.configuration())
	if err != nil {
		return &redoubt.Error{Op: "make", Object: m.config, Err: err, Hint: "the flags give these keys: " + c.CommandPath() + " --help"}
	}
	m.dataDirInUse = cfg.DataDir
	return nil
}

// adopt goes by the configuration that is there.
func (m *machine) adopt(c *cobra.Command, cfg *config.Config) error {
	if !slices.Contains(cfg.Roles(), string(m.role)) || m.role == pki.RoleRelay && len(cfg.Roles()) > 1 {
		return otherRole(m.role, m.config+" is that of a "+strings.Join(cfg.Roles(), " and "))
	}
	for flag, is := range map[string]string{"name": cfg.Name, "advertise": cfg.Advertise, "listen": cfg.Listen, "data-dir": cfg.DataDir, "run-dir": cfg.RunDir} {
		if f := c.Flags().Lookup(flag); f.Changed && f.Value.String() != is && !strings.HasPrefix(is, f.Value.String()+":") {
			return usage(c, "change it there, or leave the flag out", "--%s differs from %s in %s", flag, is, m.config)
		}
	}
	m.configured, m.name, m.advertise, m.identity = true, cfg.Name, cfg.Advertise, cfg.Identity
	m.dataDirInUse = cfg.DataDir
	if m.role == pki.RoleSource {
		return m.adoptRelays(c, cfg.Source.Targets)
	}
	return nil
}

// findAddress completes advertise.
func (m *machine) findAddress() error {
	if _, port, err := net.SplitHostPort(m.advertise); err == nil {
		if m.listen == "" && port != config.DefaultPort {
			m.listen = "0.0.0.0:" + port
		}
		return nil
	}
	host, port, _ := net.SplitHostPort(m.listen)
	if net.ParseIP(host).IsUnspecified() {
		host = ""
	}
	if host = cmp.Or(m.advertise, host); host == "" {
		host = ownAddress(m.registrars)
	}
	if host == "" {
		return &redoubt.Error{Op: "find this machine's address", Err: redoubt.ErrNotFound, Hint: "give it: --advertise HOST"}
	}
	m.advertise = net.JoinHostPort(host, cmp.Or(port, config.DefaultPort))
	return nil
}

// ownAddress returns the address from which nodes are reached, else the first one that is
// of more than one link.
func ownAddress(nodes []string) string {
	for _, node := range nodes {
		_, node = netmux.Split(node)
		if c, err := net.DialTimeout("udp", node, 5*time.Second); err == nil { // asks for a route, and sends nothing
			defer c.Close()
			return c.LocalAddr().(*net.UDPAddr).IP.String()
		}
	}
	all, _ := net.InterfaceAddrs()
	for _, a := range all {
		if n, ok := a.(*net.IPNet); ok && n.IP.IsGlobalUnicast() {
			return n.IP.String()
		}
	}
	return ""
}

// credentials returns those that the machine has; nil if it has none, or is getting others.
func (m *machine) credentials() (*pki.Credentials, error) {
	cred, err := pki.Load(m.identity)
	if _, key := os.Stat(filepath.Join(m.identity, pki.NodeKeyFile)); err != nil && (errors.Is(key, fs.ErrNotExist) || pki.Applying(m.identity)) {
		return nil, nil
	}
	return cred, err
}

func (m *machine) newcomer() enrol.Newcomer {
	n := enrol.Newcomer{Dir: m.identity, Name: m.name, Fixed: m.configured, Now: time.Now}
	if host, _, err := net.SplitHostPort(m.advertise); err == nil {
		n.Hosts = []string{host}
	}
	return n
}

// configuration returns the text of redoubtd.yaml.
func (m *machine) configuration() []byte {
	b := []byte("# Every key is explained in docs/reference/configuration.md.\n")
	for _, kv := range [][2]string{{"name", m.name}, {"advertise", m.advertise}, {"listen", m.listen}, {"data_dir", m.dataDir}, {"run_dir", m.runDir}, {"identity", m.identity}} {
		if kv[1] != "" {
			b = fmt.Appendf(b, "%s: %q\n", kv[0], kv[1])
		}
	}
	switch {
	case m.role == pki.RoleSource, m.role == pki.RoleRunner, m.role == pki.RoleRelay:
		b = fmt.Appendf(b, "%s:\n  targets:\n", m.role)
	case len(m.nodes) > 0:
		b = append(b, "target:\n  join:\n"...)
	default:
		b = fmt.Appendf(b, "target:\n  bootstrap:\n    - {name: %q, address: %q}\n", m.name, m.advertise)
	}
	for _, relay := range m.relays {
		b = fmt.Appendf(b, "    - %q\n", netmux.RelayPrefix+relay)
	}
	for _, addr := range m.nodes {
		if addr != m.advertise {
			b = fmt.Appendf(b, "    - %q\n", addr)
		}
	}
	return b
}
