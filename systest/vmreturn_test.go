package systest

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/systest/virt"
)

// A VM whose start fails after all checks have passed returns to the site that it came from.
func TestMachineReturnsUnlessItStarts(t *testing.T) {
	for _, capture := range []string{"continuous", "snapshot"} {
		t.Run(capture, func(t *testing.T) { machineReturns(t, capture) })
	}
}

func machineReturns(t *testing.T, capture string) {
	b := homeBed{hypervisorBed: newHypervisorBed(t)}
	at, t1 := runnerBed{b.hypervisorBed}, b.site.Targets[0]
	hook, iso := b.away.Path("/etc/libvirt/hooks/qemu"), filepath.Join(b.home.Dir, "cd.iso")
	setHook := func(script string) {
		b.must(errors.Join(os.MkdirAll(filepath.Dir(hook), 0o755), os.WriteFile(hook, []byte("#!/bin/sh\n"+script), 0o755)))
	}
	setHook(`[ "$2" != prepare ] || { echo not today >&2; exit 1; }`)
	b.away.KillLibvirtd()
	b.away.StartLibvirtd()
	b.must(os.WriteFile(iso, make([]byte, 4096), 0o644))
	b.home.Define(virt.Domain{Name: vmName, Disks: []virt.Disk{b.home.NewDisk("a", "raw", 16<<20)},
		Devices: "<controller type='scsi' model='virtio-scsi'/><disk type='file' device='cdrom'><source file='" + iso + "'/><target dev='sda' bus='scsi'/></disk>"})
	b.on(b.home, "vm", "protect", vmName, "--capture", capture)
	b.on(b.away, "vm", "map", "ready=running")
	b.powerOn()
	// move runs a command that shuts the VM down. No guest obeys the power button.
	move := func(from *virt.Host, code int, want string, args ...string) {
		t.Helper()
		var out strings.Builder
		cmd := b.typed(b.away, append(args, "--timeout", "0")...)
		cmd.Stdout, cmd.Stderr = &out, &out
		b.must(cmd.Start())
		at.prints("status --json", `"stopping"`)
		from.Virsh("destroy", vmName)
		if err := cmd.Wait(); cmd.ProcessState.ExitCode() != code || !strings.Contains(out.String(), want) {
			t.Fatalf("%v: want exit code %d and %q, got %v: %s", args, code, want, err, &out)
		}
		t.Log(&out)
	}
	qemuIO := func(h *virt.Host, request string) {
		h.Virsh("qemu-monitor-command", vmName, "--hmp", `qemu-io -d /machine/peripheral/virtio-disk0/virtio-backend "`+request+`"`)
	}

	b.home.Virsh("change-media", vmName, "sda", "--eject", "--live", "--force")
	at.prints("failover planned vm1 --dry-run", "hardware", "empty in the running VM")
	move(b.home, 4, "not today", "failover", "planned", vmName)
	b.shows(t1, "running", "")
	at.clean(b.away, t1)

	b.refuses(b.away, "not today", "failover", "unplanned", vmName)
	setHook("")
	b.on(b.away, "vm", "start", vmName)
	b.on(b.away, "failover", "commit", vmName)
	b.on(b.away, "reverse", vmName, "--wait")
	qemuIO(b.away, "write -P 7 1M 4k")

	b.must(os.Rename(iso, iso+".away"))
	b.refuses(b.away, "the VM was not shut down", "failback", vmName)
	move(b.away, 4, "runs at the secondary site again", "failback", vmName, "--force")
	if len(b.away.Running()) != 1 {
		t.Fatal("the VM is off at both sites")
	}
	qemuIO(b.away, "write -P 7 1028k 4k")

	b.must(os.Rename(iso+".away", iso))
	b.home.KillLibvirtd()
	b.refuses(b.away, "libvirt is not responding", "failback", vmName)
	b.home.StartLibvirtd()
	move(b.away, 0, "", "failback", vmName)
	if len(b.home.Running()) != 1 {
		t.Fatal("the failback has succeeded before the VM's start")
	}
	image := filepath.Join(t.TempDir(), "vda")
	b.on(b.away, "export", "--to", image, vmName+"/vda", "--at", "latest")
	tool(b.bed, "qemu-io", "-r", "-f", "raw", "-c", "read -P 7 1M 8k", image)
}
