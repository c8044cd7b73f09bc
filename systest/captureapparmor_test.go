package systest

import (
	"regexp"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/systest/boot"
	"github.com/redoubt-dr/redoubt/systest/guest"
	"github.com/redoubt-dr/redoubt/systest/serverbed"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

// An emulated Debian hypervisor, with libvirt's default settings and Redoubt's unit, protects a VM
// with two disks. The commands are functions of testdata/apparmor.sh.
func TestCaptureUnderAppArmor(t *testing.T) {
	virt.Require(t, "mmdebstrap")
	b := &guestBed{bed: &bed{T: t, ctx: accepting(t), dir: t.TempDir()}}
	root, err := boot.RootWith(b.ctx, "systemd-sysv,dbus,udev,apparmor,libvirt-daemon-system,qemu-system-x86,qemu-utils", "--dpkgopt=force-unsafe-io")
	b.must(err)
	// The guest's clock counts instructions, so that slow emulation does not make snapshots overdue.
	qemu := strings.Fields("-icount shift=0 -m 2048 -nic none -cpu " + serverbed.CPU)
	b.vm, err = guest.System{Dir: b.dir, Root: root, QEMU: qemu, Files: map[string]string{
		"bin/redoubt":                          b.static("redoubt"),
		"bin/redoubtd":                         b.static("redoubtd"),
		"redoubtd.service":                     "../packaging/redoubtd.service",
		"usr/share/redoubt/libvirt/allow-qemu": "../packaging/libvirt/allow-qemu",
		"usr/share/redoubt/libvirt/apparmor":   "../packaging/libvirt/apparmor",
		"usr/share/apparmor.sh":                "testdata/apparmor.sh",
	}}.Boot(b.patient())
	b.must(err)
	t.Cleanup(b.vm.Kill)
	run := func(line string) string {
		t.Helper()
		t.Log(line)
		return b.guest("bash -c '. /usr/share/apparmor.sh; " + line + "'")
	}
	denials := func() string {
		return strings.Join(regexp.MustCompile(`apparmor="DENIED".*`).FindAllString(b.vm.Console(), -1), "\n")
	}
	reloads := func() int { return strings.Count(b.vm.Console(), `operation="profile_replace"`) }

	run("echo 0 >/proc/sys/kernel/printk_ratelimit; start_site; start_vm")
	run("/usr/share/redoubt/libvirt/allow-qemu")
	run("write 1; redoubt vm protect vm --capture snapshot --interval 1h")
	run("write 2; point first")
	run(`write 3; while_paused "destroy vm; start vm --paused"`)
	run("write 4; point restarted")
	run(`while_paused "snapshot-create-as vm overlay --disk-only --no-metadata --diskspec vdb,snapshot=no"`)
	run("write 5; point overlay")
	before := reloads()
	run("write 6; point again")
	t.Logf("libvirt reloaded the profile %d times for one recovery point", reloads()-before)
	run(`write 7; while_paused "blockcommit vm vda --pivot"`)
	run("write 8; point merged")
	if denied := denials(); denied != "" {
		t.Fatalf("AppArmor denied:\n%s", denied)
	}

	out := run("/usr/share/redoubt/libvirt/allow-qemu --undo; write 9; ! redoubt bookmark vm denied")
	if !strings.Contains(denials(), "/nbd.sock") || !strings.Contains(out, "allow-qemu") {
		t.Errorf("without the rules, want a denial of the socket and a hint; got:\n%s\n%s", denials(), out)
	}
}
