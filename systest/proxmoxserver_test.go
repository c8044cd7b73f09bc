package systest

import (
	"context"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/systest/serverbed"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

// The copy of a protected Debian server boots on a Proxmox node, and reports that it is ready.
func TestRealProxmoxServer(t *testing.T) {
	p := virt.RealProxmox(t)
	b := &serverBed{bed: &bed{T: t, ctx: accepting(t)}, host: p.Host}
	p.Run("ip", "link", "add", serverbed.Bridge, "up", "type", "bridge")
	t.Cleanup(func() { b.must(p.Command(context.Background(), "ip", "link", "delete", serverbed.Bridge).Run()) })
	p.Run("ip", "address", "add", serverbed.SiteAddr+"/24", "dev", serverbed.Bridge)
	b.lan, b.computer = serverbed.Network{Host: p.Host, Bridge: serverbed.Bridge}, serverbed.NewComputer(p.Host, 1, false)
	t.Cleanup(func() {
		b.computer.Kill()
		b.must(p.Command(context.Background(), "ip", "link", "delete", "tap1").Run())
	})
	_, err := b.computer.Install(b.ctx, "6.1")
	b.must(err)
	b.startSite()
	b.atSite("vm", "map", "test.vmid="+p.ID(0), "vmid="+p.ID(1))
	b.boot()
	b.installPrograms()
	b.sh("systemd-sysusers redoubt.conf && redoubt join " + b.token(b.node, "--role", "source", "--approved"))
	t.Log(b.sh("redoubt server protect --yes"))
	b.awaitPoint()
	b.computer.Kill()
	wantListed := func(id string) {
		t.Helper()
		if list := p.QM("list"); !regexp.MustCompile(id + ` +` + serverName + `\S* +running`).MatchString(list) {
			t.Errorf("VM %s is not the running copy:\n%s", id, list)
		}
	}
	out := b.atSite("failover", "test", serverName, "--screenshot", filepath.Join(t.ArtifactDir(), "screen.png"))
	if t.Log(out); !strings.Contains(out, "has reached its default target") {
		t.Error("the copy has not reported its boot")
	}
	wantListed(p.ID(0))
	b.atSite("failover", "cleanup", serverName)

	t.Log(b.atSite("failover", "unplanned", serverName))
	b.awaitCopy(b.lan) // on the mapped bridge
	wantListed(p.ID(1))
}
