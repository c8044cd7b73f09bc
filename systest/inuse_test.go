package systest

import (
	"bufio"
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/systest/boot"
	"github.com/redoubt-dr/redoubt/systest/guest"
)

var wholeSystem = flag.Bool("guest.systemd", false, "also emulate a host with systemd, which takes minutes")

// inUseBlock returns the lines of a block of docs/guides/attach.md.
func (b *bed) inUseBlock(heading string, n int) []string {
	b.Helper()
	page, err := os.ReadFile("../docs/guides/attach.md")
	b.must(err)
	_, section, _ := strings.Cut(string(page), "\n## "+heading+"\n")
	return strings.Split(strings.TrimSpace(strings.Split(section, "```")[2*n+1]), "\n")
}

// A host with systemd moves a mounted volume onto a protected disk and protects a whole
// disk. Both are written to across a crash of the daemon, and are back after a reboot.
func TestPhysicalDisksInGuest(t *testing.T) {
	if !*wholeSystem {
		t.Skip("make guest runs it")
	}
	b := &guestBed{bed: &bed{T: t, ctx: accepting(t), dir: t.TempDir()}}
	root, err := boot.Root(b.ctx)
	if errors.Is(err, boot.ErrNoSystem) {
		t.Skip(err)
	}
	b.must(err)
	system := guest.System{Dir: b.dir, Root: root, Disks: []string{b.dir + "/vdb", b.dir + "/vdc"}, Files: map[string]string{
		"bin/redoubt": b.static("redoubt"), "bin/redoubtd": b.static("redoubtd"), "redoubtd.service": "../packaging/redoubtd.service"}}
	tool(b.bed, "truncate", "-s", "64M", system.Disks[0], system.Disks[1])
	b.vm, err = system.Boot(b.patient())
	b.must(err)
	t.Cleanup(b.vm.Kill)
	b.guest("redoubt ca init --dir /root/ca && redoubt ca issue --ca /root/ca --role source --name host1 --out /etc/redoubt/identity")
	b.guest(`echo '{name: host1, advertise: "127.0.0.1:7700", source: {targets: ["127.0.0.1:1"]}}' >/etc/redoubt/redoubtd.yaml && systemctl enable --now redoubtd`)
	b.guest("vgcreate vg0 /dev/vdb && lvcreate -L 32M -n shop vg0 && mkfs.ext4 -q /dev/vg0/shop && mkfs.ext4 -q /dev/vdc")
	b.guest("mkdir /srv/lv /srv/shop && mount /dev/vg0/shop /srv/lv")
	b.guest("(n=0; until [ -e /run/enough ]; do echo $((n+=1)) >>/srv/lv/count; sync /srv/lv/count || exit; sleep 0.5; done; echo $n >/root/counted) >/dev/null 2>&1 &")

	const lvm, device = "Protect a mounted LVM volume", "Attach a disk at every boot"
	for _, line := range b.inUseBlock(lvm, 0) {
		b.guest(line)
	}
	b.guest("redoubt protect data=/dev/vdc --group shop")
	b.guest(b.inUseBlock(device, 0)[0])
	b.guest(fmt.Sprintf("(echo %s; echo %s) >/etc/fstab && systemctl daemon-reload && systemctl start /srv/shop", b.inUseBlock(lvm, 1)[0], b.inUseBlock(device, 1)[0]))
	b.refuses("redoubt disk detach /dev/redoubt/shop/data", "in use")

	b.guest("systemctl kill -s KILL redoubtd && echo crash >/srv/shop/after && sync /srv/shop/after")
	b.guest("touch /run/enough; until [ -s /root/counted ]; do sleep 1; done")
	b.guest("echo unsynced | tee /srv/shop/last /srv/lv/last")
	b.must(b.vm.Shutdown(b.patient()))
	b.powerCut()

	b.must(errors.Join(os.Truncate(system.Disks[0], 0), os.Truncate(system.Disks[0], 64<<20))) // the volume has left it
	b.vm, err = system.Boot(b.patient())
	b.must(err)
	t.Cleanup(b.vm.Kill)
	b.guest("until mountpoint -q /srv/lv && mountpoint -q /srv/shop; do sleep 1; done")
	b.guest("seq $(cat /root/counted) | cmp - /srv/lv/count")
	if got := b.guest("cat /srv/shop/after /srv/shop/last /srv/lv/last"); got != "crash\nunsynced\nunsynced\n" {
		t.Errorf("after the reboot: %q", got)
	}
	b.guest("umount /srv/shop")
	b.guest("redoubt disk detach /dev/redoubt/shop/data")
	if left := b.guest("find /dev/redoubt /etc/systemd /run/udev/rules.d -name data -o -name '*shop:data*'"); left != "" {
		t.Errorf("detach has left %s", left)
	}
	b.guest("udevadm settle")
	b.noIOErrors()
}

// A QEMU without libvirt is moved by QMP, and written to at every step.
func TestMirrorOfRawQEMU(t *testing.T) {
	b := newBed(t)
	b.must(site.MakeRaw(b.dir+"/old.raw", 16<<20, b.seed))
	tool(b, "qemu-img", "convert", "-O", "qcow2", b.dir+"/old.raw", b.dir+"/old.qcow2")
	const mirror = "Protect a running QEMU without libvirt"
	want, err := os.ReadFile(b.dir + "/old.raw")
	b.must(err)
	here := strings.NewReplacer("/srv", b.dir, "/run/redoubt", filepath.Dir(b.site.Source.AdminSocket()), "redoubt ", binDir+"/redoubt --socket "+b.site.Source.AdminSocket()+" ")
	tool(b, "sh", "-ec", here.Replace(strings.Join(b.inUseBlock(mirror, 0), "\n")))

	b.until(func() bool { // a bookmark within the first copy is no point
		return b.site.Call(b.ctx, b.site.Targets[0], nil, "failover", "test", "vm") == nil
	})

	qemu := exec.CommandContext(b.ctx, "qemu-system-x86_64", "-S", "-nodefaults", "-display", "none", "-qmp", "stdio", "-drive", "if=virtio,id=disk0,file="+b.dir+"/old.qcow2")
	in, err := qemu.StdinPipe()
	b.must(err)
	out, err := qemu.StdoutPipe()
	b.must(errors.Join(err, qemu.Start()))
	t.Cleanup(func() { qemu.Wait() })
	answers, writes := bufio.NewScanner(out), 0
	send := func(until string, commands ...string) {
		for _, c := range commands {
			writes++
			copy(want[writes<<20:], bytes.Repeat([]byte{byte(writes)}, 4096))
			fmt.Fprintf(in, "%s\n"+`{"execute": "human-monitor-command", "id": "write %[2]d", "arguments": {"command-line": "qemu-io disk0 \"write -P %[2]d %[2]dM 4k\""}}`+"\n", here.Replace(c), writes)
		}
		for said := ""; !strings.Contains(said, until) || !strings.Contains(said, fmt.Sprint("write ", writes)); said += answers.Text() {
			if !answers.Scan() || strings.Contains(answers.Text(), `"error"`) {
				t.Fatalf("waiting for %s: %s", until, answers.Text())
			}
		}
	}
	send("BLOCK_JOB_READY", b.inUseBlock(mirror, 1)...)
	send("BLOCK_JOB_COMPLETED", b.inUseBlock(mirror, 2)...)
	send("vm.sock", `{"execute": "query-block"}`)

	b.must(b.site.Call(b.ctx, b.site.Source, nil, "bookmark", "vm", "moved"))
	r := &adminv1.TestFailoverResponse{}
	b.until(func() bool {
		return b.site.Call(b.ctx, b.site.Targets[0], r, "failover", "test", "vm", "--at", "bookmark:moved") == nil
	})
	b.must(os.WriteFile(b.dir+"/want", want, 0o600))
	tool(b, "qemu-img", "compare", "-f", "raw", "-F", "raw", b.dir+"/want", disk(t, r.Export.Disks, "root").Uri)
}
