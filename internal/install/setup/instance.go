package setup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/site/config"
)

// An Instance is one of the packaged daemons of a computer. The zero value is redoubtd.service.
//
// A computer that is a node of one site and a protected host of another runs a second daemon for
// the role that it got last: redoubtd@source or redoubtd@target. Its directories have the role as a
// suffix, such as /var/lib/redoubt-source.
type Instance pki.Role

// Unit returns the name of the instance's systemd unit, without ".service".
func (i Instance) Unit() string {
	if i == "" {
		return "redoubtd"
	}
	return "redoubtd@" + string(i)
}

// dir returns the instance's directory below parent.
func (i Instance) dir(parent string) string {
	if i == "" {
		return filepath.Join(parent, "redoubt")
	}
	return filepath.Join(parent, "redoubt-"+string(i))
}

// ConfigPath returns the configuration file that the instance's unit uses.
func (i Instance) ConfigPath() string { return filepath.Join(i.dir("/etc"), "redoubtd.yaml") }

func (i Instance) identity() string { return filepath.Join(i.dir("/etc"), "identity") }

func (i Instance) configured() bool {
	_, err := os.Stat(i.ConfigPath())
	return err == nil
}

// Socket returns the instance's admin socket.
func (i Instance) Socket() string {
	if cfg, err := config.Load(i.ConfigPath()); err == nil {
		return cfg.AdminSocket()
	}
	return filepath.Join(i.dir("/run"), "admin.sock") // the daemon may still run with an earlier file
}

// StartHint is the hint for a daemon that does not start.
func (i Instance) StartHint() string {
	return "run journalctl -u " + i.Unit() + " to see why, fix the problem, and run this command again without --replace"
}

// Start enables and starts the instance. With reload, a running daemon loads its new key.
func (i Instance) Start(ctx context.Context, reload bool) error {
	// For a node that runs as the user redoubt; without the package there is no such file.
	_ = exec.CommandContext(ctx, "systemd-tmpfiles", "--create", "redoubt.conf").Run()
	start := "start"
	if reload {
		start = "reload-or-restart"
	}
	effect.Note(ctx, reload || i.systemctl(ctx, "is-enabled", "is-active") != nil)
	return i.systemctl(ctx, "enable", start)
}

// Restart makes the instance use settings that a reload does not apply.
func (i Instance) Restart(ctx context.Context) error {
	effect.Note(ctx, true)
	return i.systemctl(ctx, "restart")
}

func (i Instance) systemctl(ctx context.Context, verbs ...string) error {
	for _, verb := range verbs {
		if out, err := exec.CommandContext(ctx, "systemctl", verb, i.Unit()+".service").CombinedOutput(); err != nil {
			return &redoubt.Error{Op: "run systemctl " + verb, Object: i.Unit(), Err: fmt.Errorf("%w: %s", err, bytes.TrimSpace(out)), Hint: i.StartHint()}
		}
	}
	return nil
}

// Pair returns the instances of a computer that is both a protected host and a node. ok is false
// if it has no second daemon.
func Pair() (host, node Instance, ok bool) {
	if second := Instance(pki.RoleSource); second.configured() {
		return second, "", true
	}
	if second := Instance(pki.RoleTarget); second.configured() {
		return "", second, true
	}
	return "", "", false
}

// chooseInstance moves the member to a second daemon if the first has the opposite role at another
// site. site is the authority of the site to join, and empty for a new site. Paths that were given
// on the command line are never replaced.
func (m *Member) chooseInstance(site pki.Fingerprint) error {
	var first Instance
	opposite, ok := map[pki.Role]pki.Role{pki.RoleSource: pki.RoleTarget, pki.RoleTarget: pki.RoleSource}[m.Role]
	if !ok || m.ConfigPath != first.ConfigPath() || m.Identity != first.identity() {
		return nil
	}
	second := Instance(m.Role)
	if !second.configured() {
		cfg, _ := config.Load(first.ConfigPath()) // Prepare reports the error
		if cfg == nil || !slices.Equal(cfg.Roles(), []string{string(opposite)}) || !belongsElsewhere(cfg.Identity, site) {
			return nil
		}
		m.DataDir, m.RunDir = cmp.Or(m.DataDir, second.dir("/var/lib")), cmp.Or(m.RunDir, second.dir("/run"))
		if err := m.choosePort(cfg.Listen); err != nil {
			return err
		}
	}
	m.Instance, m.ConfigPath, m.Identity = second, second.ConfigPath(), second.identity()
	return nil
}

// belongsElsewhere reports whether the certificate in dir is known to be from another site. A site
// cannot protect its own nodes, so a token of the same site is a mistake.
func belongsElsewhere(dir string, site pki.Fingerprint) bool {
	cred, err := pki.Load(dir)
	return err == nil && !hasAuthority(cred.Trust(), site)
}

func hasAuthority(trust pki.Trust, authority pki.Fingerprint) bool {
	return slices.ContainsFunc(trust.Certificates(), func(ca *x509.Certificate) bool { return pki.KeyOf(ca) == authority })
}

// The ports from which a second daemon takes the first free one.
const firstPort, lastPort = 7701, 7799

// choosePort sets Listen, unless the command line names a port. The first daemon listens on taken,
// but may be stopped.
func (m *Member) choosePort(taken string) error {
	if _, _, err := net.SplitHostPort(m.Advertise); err == nil || m.Listen != "" {
		return nil
	}
	_, takenPort, _ := net.SplitHostPort(taken)
	for n := firstPort; n <= lastPort; n++ {
		port := strconv.Itoa(n)
		if port == takenPort {
			continue
		}
		if l, err := net.Listen("tcp", "0.0.0.0:"+port); err == nil {
			m.Listen = "0.0.0.0:" + port
			return l.Close()
		}
	}
	return &redoubt.Error{Op: "choose a port for this computer's second daemon", Err: fmt.Errorf("the ports %d to %d are in use: %w", firstPort, lastPort, redoubt.ErrUnavailable),
		Hint: "give a free port with --listen 0.0.0.0:PORT"}
}
