package systest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

// listedAs waits until a node lists the machine with this protection.
func (m *moved) listedAs(protection string) {
	m.Helper()
	m.home.Until("the listing", func() error {
		var r adminv1.ListMachinesResponse
		m.must(m.site.Call(m.ctx, m.site.Targets[0], &r, "vm", "list", "--all"))
		for _, h := range r.Hosts {
			for _, vm := range h.Machines {
				if vm.Name == m.name && vm.Protection == protection {
					return nil
				}
			}
		}
		return fmt.Errorf("%s is not %s: %v", m.name, protection, &r)
	})
}

// A node protects and releases a machine only if its host allows that, and each move outlives the host's daemon.
func moveFromTheSite(b *hypervisorBed) {
	host, node := b.site.Source, b.site.Targets[0]
	m := b.newMoved(virt.Domain{Name: "remote"})
	m.virsh("start", m.name, "--paused")
	m.write()
	m.listedAs("unprotected")
	protect := []string{"vm", "protect", m.name, "--host", host.Name, "--no-wait"}
	if err := b.site.Call(b.ctx, node, nil, protect...); err == nil || !strings.Contains(err.Error(), "libvirt.allow_remote_protect") || len(m.images()) > 0 {
		b.Fatalf("the host should refuse: %v", err)
	}

	// crashDuring has the host's daemon die at a point of the command's move, and starts it again.
	crashDuring := func(point string, command ...string) {
		b.must(host.Stop(patience))
		host.Env = []string{crashpoint.Env + "=" + point}
		b.must(host.Start())
		host.Env = nil
		b.answers(host)
		b.must(b.site.Call(b.ctx, node, nil, append(command, "--dry-run")...))
		m.home.Until("the crash", func() error {
			if !host.Alive() {
				return nil
			}
			err := b.site.Call(b.ctx, node, nil, append(command, "--timeout", "2s")...) // The daemon may die before it answers.
			return fmt.Errorf("%s still runs; the last error is %w", host.Name, err)
		})
		b.must(host.Start())
	}
	defer b.rewrite(host.Config(), "source:", "libvirt: {allow_remote_protect: true}\nsource:")()
	crashDuring("vm.protect.copying", protect...)
	m.listedAs("protected")
	m.write()
	if part := m.whole(); part != 1 {
		b.Errorf("%v of the disks are protected", part)
	}
	if hook, err := os.ReadFile(b.home.Path(libvirtHook)); !strings.Contains(string(hook), filepath.Join(binDir, "redoubt")+"' ") {
		b.Errorf("the hook does not run redoubt: %v: %s", err, hook)
	}

	release := []string{"vm", "release", m.name, "--host", host.Name}
	for _, command := range [][]string{release, {"server", "protect", "--host", host.Name}, {"server", "release", "--host", host.Name}} {
		key := map[string]string{"vm": "allow_remote_protect", "server": "allow_remote_server"}[command[0]]
		if err := b.site.Call(b.ctx, node, nil, command...); err == nil || !strings.Contains(err.Error(), "set source."+key) {
			b.Fatalf("%q needs more than the permission to protect VMs: %v", command, err)
		}
	}
	defer b.rewrite(host.Config(), "\nsource:", "\nsource:\n  allow_remote_protect: true")()
	crashDuring("vm.release.planned", release...)
	m.listedAs("unprotected")
	m.write()
	if part := m.whole(); part != 0 {
		b.Errorf("%v of the disks are still protected", part)
	}
	b.must(b.site.Call(b.ctx, node, nil, append(protect, "--capture", "snapshot")...))
	m.listedAs("protected")
	var released adminv1.InventoryMachine
	if b.must(b.site.Call(b.ctx, node, &released, release...)); released.Protection != "unprotected" {
		b.Errorf("after the release of snapshot capture: %v", &released)
	}
}
