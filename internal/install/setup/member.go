// Package setup makes this computer a member of a secondary site: as its first node, as a
// further daemon, or as the holder of a person's certificate.
//
// The steps are Prepare, then CreateSite or Join, then WriteConfig and Start. Prepare
// changes nothing, and finds what it can before a single-use token is spent. Every step can
// be repeated, so a second run completes an interrupted one. An existing configuration or
// certificate is changed only on request.
package setup

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/netmux"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/install/enrol"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

// Member is the computer or person that is being set up. The exported fields come from the
// command line; Prepare completes them from the existing configuration or the defaults.
type Member struct {
	Name, Advertise, Listen string
	DataDir, RunDir         string
	ConfigPath              string
	SiteName                string // for CreateSite; the default is Name
	Identity                string // the directory of its key and certificate
	Relays                  Relays
	Role                    pki.Role
	Instance                Instance // the daemon that it becomes; set by Prepare

	AllowRemoteProtect bool // the configuration keys source.allow_remote_protect and libvirt.allow_remote_protect
	AllowRemoteServer  bool // the key source.allow_remote_server

	Warnings []string // added by Prepare and Join

	// RecoveryKey is that of a site that CreateSite has just created. It is stored nowhere.
	RecoveryKey *secret.Identity
	// Changed is set when a step has written a certificate or the configuration.
	Changed bool

	// UsageError returns the error for a mistake on the command line.
	UsageError func(hint, format string, v ...any) error

	nodes        []string // of the site; empty if this member creates the site
	registrars   []string // the nodes or relays from which it requests its certificate
	configured   bool     // ConfigPath existed before
	newConfig    []byte   // replaces that file, if the first node's address is being corrected
	dataDirInUse string   // data_dir of the configuration, with its default
}

// Prepare completes and checks the settings for joining the token's site, or for a new site if the
// token names no nodes.
func (m *Member) Prepare(token enrol.Token) (err error) {
	m.nodes, m.registrars = token.Nodes, m.Relays.Or(token.Nodes)
	if len(m.Relays) > 0 && m.Role.RunsDaemon() && m.Role != pki.RoleSource {
		return m.UsageError("omit --relay", "the token is for the role %s, which must reach the nodes directly", m.Role)
	}
	if m.AllowRemoteProtect && m.Role != pki.RoleSource {
		return m.UsageError("omit --allow-remote-protect", "the token is for the role %s, which has no disks or VMs to protect", m.Role)
	}
	if m.AllowRemoteServer && m.Role != pki.RoleSource {
		return m.UsageError("omit --allow-remote-server", "the token is for the role %s, which cannot be protected as a server", m.Role)
	}
	host, _ := os.Hostname() // without one the name is refused below
	host, _, _ = strings.Cut(host, ".")
	if !m.Role.RunsDaemon() {
		m.Name = cmp.Or(m.Name, host)
		return nil
	}
	if strings.ContainsAny(m.Advertise, "/, \t\r\n") {
		return m.UsageError("give one host name or IP address, with an optional :PORT", "--advertise %q is not an address", m.Advertise)
	}
	if err := m.chooseInstance(token.Authority); err != nil {
		return err
	}
	if cfg, err := config.Load(m.ConfigPath); err == nil {
		return m.useConfig(cfg)
	} else if errors.Is(err, fs.ErrPermission) {
		return &redoubt.Error{Op: "read", Object: m.ConfigPath, Err: redoubt.ErrDenied, Hint: "run this command as root"}
	} else if !errors.Is(err, redoubt.ErrNotFound) {
		return err
	}
	m.Name = cmp.Or(m.Name, host)
	if m.Identity, err = filepath.Abs(m.Identity); err != nil {
		return err
	}
	if err := m.findAddress(); err != nil {
		return err
	}
	cfg, err := config.Parse(m.configuration())
	if err != nil {
		return &redoubt.Error{Op: "create", Object: m.ConfigPath, Err: err, Hint: "the error names configuration keys: correct the flags that set them (--help shows which flag sets each key)"}
	}
	m.dataDirInUse = cfg.DataDir
	return nil
}

// useConfig takes the settings from an existing configuration. Flags must not contradict it,
// except to correct the address of a site's first node.
func (m *Member) useConfig(cfg *config.Config) (err error) {
	if !slices.Contains(cfg.Roles(), string(m.Role)) || m.Role == pki.RoleRelay && len(cfg.Roles()) > 1 {
		return otherRole(m.Role, m.ConfigPath+" configures a "+strings.Join(cfg.Roles(), " and "))
	}
	if m.Role == pki.RoleTarget && len(m.nodes) == 0 && m.Advertise != "" {
		if cfg, err = m.withNewAddress(cfg); err != nil {
			return err
		}
	}
	for _, f := range []struct{ name, given, configured string }{
		{"name", m.Name, cfg.Name}, {"advertise", m.Advertise, cfg.Advertise}, {"listen", m.Listen, cfg.Listen},
		{"data-dir", m.DataDir, cfg.DataDir}, {"run-dir", m.RunDir, cfg.RunDir},
	} {
		if f.given != "" && f.given != f.configured && !strings.HasPrefix(f.configured, f.given+":") {
			return m.UsageError("change the configuration file, or omit the flag", "--%s differs from the value %s in %s", f.name, f.configured, m.ConfigPath)
		}
	}
	if m.AllowRemoteProtect && !cfg.Libvirt.AllowRemoteProtect {
		return m.UsageError("set source.allow_remote_protect and libvirt.allow_remote_protect to true in that file, and reload redoubtd", "--allow-remote-protect cannot change the existing configuration %s", m.ConfigPath)
	}
	if m.AllowRemoteServer && !cfg.Source.AllowRemoteServer {
		return m.UsageError("set source.allow_remote_server to true in that file, and reload redoubtd", "--allow-remote-server cannot change the existing configuration %s", m.ConfigPath)
	}
	if m.AllowRemoteProtect && !cfg.Source.AllowRemoteProtect { // The flag once meant only VMs, so this is not an error.
		m.Warnings = append(m.Warnings, m.ConfigPath+" lets the site protect only this host's VMs; to allow its disks too, set source.allow_remote_protect to true in that file, and reload redoubtd")
	}
	m.configured, m.Name, m.Advertise, m.Identity = true, cfg.Name, cfg.Advertise, cfg.Identity
	m.dataDirInUse = cfg.DataDir
	if m.Role == pki.RoleSource {
		return m.useConfiguredRelays(cfg.Source.Targets)
	}
	return nil
}

// configuration returns the text of redoubtd.yaml.
func (m *Member) configuration() []byte {
	b := []byte("# Every key is explained in docs/reference/configuration.md.\n")
	for _, kv := range [][2]string{{"name", m.Name}, {"advertise", m.Advertise}, {"listen", m.Listen}, {"data_dir", m.DataDir}, {"run_dir", m.RunDir}, {"identity", m.Identity}} {
		if kv[1] != "" {
			b = fmt.Appendf(b, "%s: %q\n", kv[0], kv[1])
		}
	}
	if m.AllowRemoteProtect {
		b = append(b, "libvirt:\n  allow_remote_protect: true\n"...)
	}
	switch {
	case m.Role == pki.RoleSource, m.Role == pki.RoleRunner, m.Role == pki.RoleRelay:
		b = fmt.Appendf(b, "%s:\n", m.Role)
		if m.AllowRemoteProtect {
			b = append(b, "  allow_remote_protect: true\n"...)
		}
		if m.AllowRemoteServer {
			b = append(b, "  allow_remote_server: true\n"...)
		}
		b = append(b, "  targets:\n"...)
	case len(m.nodes) > 0:
		b = append(b, "target:\n  join:\n"...)
	default:
		b = fmt.Appendf(b, "target:\n  bootstrap:\n    - {name: %q, address: %q}\n", m.Name, m.Advertise)
	}
	for _, relay := range m.Relays {
		b = fmt.Appendf(b, "    - %q\n", netmux.RelayPrefix+relay)
	}
	for _, addr := range m.nodes {
		if addr != m.Advertise {
			b = fmt.Appendf(b, "    - %q\n", addr)
		}
	}
	return b
}

// WriteConfig writes the configuration unless one exists, and returns what the daemon will load.
func (m *Member) WriteConfig() (*config.Config, error) {
	if !m.configured {
		m.Changed = true
		if err := errors.Join(vfs.MakeDir(vfs.OS, filepath.Dir(m.ConfigPath), 1), vfs.WriteOutput(m.ConfigPath, m.configuration(), 0o600, true)); err != nil {
			return nil, err
		}
	}
	return config.Load(m.ConfigPath)
}

// HasUnit reports whether systemd is running, and its unit would use this member's configuration.
func (m *Member) HasUnit() bool {
	_, err := os.Stat("/run/systemd/system")
	return err == nil && m.ConfigPath == m.Instance.ConfigPath()
}
