package systest

import (
	"os"
	"os/exec"
	"testing"

	"github.com/redoubt-dr/redoubt/systest/virt"
)

// TestConsoleWithAMachine runs console/web/e2e/machine.ts on sites with libvirt.
func TestConsoleWithAMachine(t *testing.T) {
	b := newHypervisorBed(t)
	t1 := b.site.Targets[0]
	b.must(t1.Stop(virt.Patience))
	b.must(b.site.ServeConsole(t1))
	b.must(t1.Start())
	b.answers(t1)
	config, err := os.ReadFile(b.site.Source.Config())
	b.must(err)
	b.must(os.WriteFile(b.site.Source.Config(), append(config, "libvirt: {allow_remote_protect: true}\n"...), 0o600))
	b.rewrite(b.site.Source.Config(), "\nsource:", "\nsource:\n  allow_remote_protect: true\n  allow_remote_server: true")
	homeBed{hypervisorBed: b}.restart()
	b.home.Define(virt.Domain{Name: "vm2", Disks: []virt.Disk{b.home.NewDisk("b", "raw", 16<<20)}})
	b.home.Define(virt.Domain{Name: "vm3", Disks: []virt.Disk{b.home.NewDisk("c", "qcow2", 16<<20)}})
	b.home.Define(virt.Domain{Name: vmName, Disks: []virt.Disk{b.home.NewDisk("a", "raw", 16<<20)}})
	b.on(b.home, "vm", "protect", vmName)
	b.away.Until("a runner", func() error { return b.site.Call(b.ctx, t1, nil, "vm", "check", vmName) })
	b.on(b.away, "vm", "map", "ready=running")

	cmd := exec.CommandContext(b.ctx, "bash", "../scripts/console.sh", "test", "--config=e2e/machine.config.ts")
	cmd.Env = append(os.Environ(), "SITE_BIN="+binDir, "SITE_DIR="+b.dir, "SITE_CONSOLE=http://"+t1.Console)
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	b.must(cmd.Run())
}
