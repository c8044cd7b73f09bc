package doctor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os/exec"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/vm/hypervisor"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/internal/vm/proxmox"
)

// Computer is the host or node that this process runs on.
type Computer struct {
	Config *config.Config
	Fstab  string           // the table of file systems; empty if there is none
	Now    func() time.Time // the clock that dates recovery points

	// Directories returns those that hold the journals and images of groups. It may be nil.
	Directories func() []string

	Nodes []Node     // that it must be able to connect to
	Dial  rpc.Dialer // connects to one of them with netmux.ProtoSite
	// DialBack asks the node behind call to connect to this computer. It is nil if no node needs to,
	// or if the daemon is not running.
	DialBack func(ctx context.Context, call rpc.CallFunc) (reached bool, _ error)
}

// Checks returns the checks that need no answer from the computer's daemon.
func (c *Computer) Checks() []Check {
	checks := []Check{
		{Name: Certificates, Subject: c.Config.Identity, Run: c.certificate},
		{Name: Mounts, Subject: c.Config.DataDir, Run: c.dataDir},
		{Name: Space, Subject: "the directories of journals and images", Run: c.groupDirectories},
	}
	if conn, ok := hypervisor.Open(c.Config.Hypervisor, c.Config.Libvirt.Socket).(*proxmox.Conn); ok {
		checks = append(checks, Check{Name: Proxmox, Subject: "Proxmox VE", Limit: helloLimit + dialBackLimit, // pveversion is slow to start
			Run: func(ctx context.Context) Findings { return c.proxmox(ctx, conn) }})
	} else {
		checks = append(checks, Check{Name: Libvirt, Subject: "libvirt", Run: c.libvirt})
	}
	for _, n := range c.Nodes {
		checks = append(checks, Check{Name: Ports, Subject: "the connection to " + n.Addr, Limit: helloLimit + dialBackLimit,
			Run: func(ctx context.Context) Findings { return c.node(ctx, n) }})
	}
	return checks
}

// certificate reads the files, because a running daemon keeps its certificate if they become unusable.
func (c *Computer) certificate(context.Context) Findings {
	const replace = "for a new certificate, run redoubt token create on a node, and redoubt join --replace TOKEN here; see docs/guides/certificates.md"
	cred, err := pki.Load(c.Config.Identity)
	if errors.Is(err, fs.ErrPermission) {
		return Found(Certificates, Problem, "cannot read the certificate: "+err.Error(), "run this command as root, and check that the daemon's user owns "+c.Config.Identity)
	}
	if err == nil {
		err = errors.Join(cred.Valid(time.Now()), cred.Trust().Lost)
	}
	if err != nil {
		return Failed(Certificates, Problem, err, replace)
	}
	if id := cred.Identity(); id.Name != c.Config.Name || !slices.Contains(c.Config.Roles(), string(id.Role)) {
		return Found(Certificates, Problem, fmt.Sprintf("the certificate in %s is for %s, not for the %s %s", c.Config.Identity, id, strings.Join(c.Config.Roles(), " and "), c.Config.Name),
			"correct name or identity in the configuration; or "+replace)
	}
	site := admin.Site{Now: time.Now(), OpenKey: cred.OpenKey()}
	for _, x := range cred.Expiries() {
		site.Certificates = append(site.Certificates, &adminv1.Certificate{Holder: x.Holder, Kind: string(x.Kind), Expires: timestamppb.New(x.Ends)})
	}
	if found := fromReasons(admin.SiteHealth(site).Reasons); len(found) > 0 {
		return found
	}
	return Passed(Certificates, "%s is valid until %s", cred.Identity(), cred.Certificate().Leaf.NotAfter.Format(time.DateOnly))
}

func (c *Computer) libvirt(ctx context.Context) Findings {
	cfg := c.Config
	conn := libvirt.New(cfg.Libvirt.Socket)
	required := cfg.Runner != nil || cfg.Libvirt.Socket != "" || cfg.Libvirt.AllowRemoteProtect
	if !required && (!conn.Present() || cfg.Source == nil && cfg.Target == nil) {
		return nil
	}
	level := Warning // A group whose VM is affected has a health reason of its own.
	if required {
		level = Problem
	}
	v, err := conn.Versions(ctx)
	switch {
	case errors.Is(err, fs.ErrPermission) && !required:
		return Found(Libvirt, Note, "libvirt is installed, but the daemon's user may not use it, so this computer cannot run VMs for Redoubt", "if it should, see docs/guides/runners.md")
	case err != nil:
		return Failed(Libvirt, level, err, "check libvirt with virsh version")
	case v.Check() != nil:
		return Failed(Libvirt, level, v.Check(), "upgrade this computer; docs/guides/hypervisors.md lists the supported versions")
	case v.QEMU == 0:
		return Found(Libvirt, level, "libvirt finds no QEMU for this architecture", "install QEMU, such as the package qemu-system-x86 or qemu-kvm")
	}
	if _, err := exec.LookPath("qemu-img"); err != nil && cfg.Source != nil {
		return Found(Libvirt, level, "qemu-img is not installed, so VMs that are shut off cannot be protected", "install the package qemu-utils or qemu-img")
	}
	return Passed(Libvirt, "libvirt %s and QEMU %s are supported", v.Libvirt, v.QEMU)
}

func (c *Computer) proxmox(ctx context.Context, conn *proxmox.Conn) Findings {
	cfg := c.Config
	level := Warning // A group whose VM is affected has a health reason of its own.
	if cfg.Runner != nil || cfg.Hypervisor != "" || cfg.Libvirt.AllowRemoteProtect {
		level = Problem
	} else if cfg.Source == nil && cfg.Target == nil {
		return nil
	}
	local, all, err := conn.Nodes()
	if errors.Is(err, fs.ErrPermission) && level != Problem {
		return Found(Proxmox, Note, "the daemon's user may not read /etc/pve, so this computer cannot run VMs for Redoubt", "if it should, see docs/guides/proxmox.md")
	}
	if err == nil {
		err = conn.Check(ctx)
	}
	if err != nil {
		return Failed(Proxmox, level, err, "check Proxmox with pveversion and qm list")
	}
	if cfg.Source != nil && len(all) > 1 && len(cfg.Libvirt.Cluster) == 0 && cfg.Name != local {
		return Found(Proxmox, Warning, fmt.Sprintf("this host is named %s, but its Proxmox node is named %s, so protection does not follow a VM to another node", cfg.Name, local),
			"list the names of all hosts in libvirt.cluster on each of them; see docs/guides/proxmox.md")
	}
	return Passed(Proxmox, "the release of Proxmox VE on node %s is supported", local)
}
