package bootcheck

import (
	"context"
	"encoding/base64"
	"slices"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/hardware/hardwaretest"
)

// bed is a server with its root on sda1, and an excluded disk sdx. An initramfs is its own listing.
type bed struct {
	*hardwaretest.Tree
	t       *testing.T
	changes []string // the commands that have changed something
}

func newBed(t *testing.T) *bed {
	b := &bed{Tree: hardwaretest.New(t), t: t}
	b.Disk("sda")
	b.Disk("sdx")
	b.Partition("sda", 1, 2048)
	b.Partition("sda", 2, 32768)
	b.Mount("sda1", "/")
	return b
}

func (b *bed) run(_ context.Context, _ string, command ...string) (string, error) {
	var listing string
	for word := range strings.FieldsSeq(b.Text("/etc/initramfs-tools/modules") + b.Text("/etc/dracut.conf.d/redoubt.conf")) {
		listing += "usr/lib/modules/" + word + ".ko.xz\n"
	}
	switch command[0] {
	case "lsinitramfs", "lsinitrd":
		return b.Text(command[1]), nil
	case "update-initramfs":
		b.Write("/boot", "initrd.img-"+command[3], listing)
	case "dracut":
		b.Write("/", command[2], listing)
	}
	b.changes = append(b.changes, strings.Join(command, " "))
	return "", nil
}

// want checks that there is one problem for each text.
func (b *bed) want(texts ...string) []Problem {
	b.t.Helper()
	disks, _ := b.Disks()
	hw, _ := b.Hardware()
	d := server.Description{Hardware: hw, Disks: slices.DeleteFunc(disks, func(d server.Disk) bool { return d.Device == "sdx" })}
	problems, err := Server{b.System, d, b.run}.Check(b.t.Context())
	if err != nil || !slices.EqualFunc(problems, texts, func(p Problem, text string) bool { return strings.Contains(p.Text, text) }) {
		b.t.Fatalf("got %+v, %v\nwant %q", problems, err, texts)
	}
	return problems
}

// fix is want for problems that their fixes remove.
func (b *bed) fix(texts ...string) {
	b.t.Helper()
	for _, p := range b.want(texts...) {
		if err := p.Apply(b.t.Context()); err != nil {
			b.t.Fatal(err)
		}
	}
	b.want()
}

func (b *bed) addKernel(version, image, listing string) {
	b.Write("/lib/modules/"+version, "modules.builtin", "kernel/drivers/virtio/virtio_pci.ko", "modules.dep", "kernel/drivers/block/virtio_blk.ko.xz:\nkernel/drivers/net/virtio_net.ko.xz:")
	b.Write("/boot", "vmlinuz-"+version, "", strings.Replace(image, "*", version, 1), listing)
}

func TestInitramfsOfTheRunningAndNewerKernels(t *testing.T) {
	for program, image := range map[string]string{"/usr/sbin/mkinitramfs": "initrd.img-*", "/usr/bin/dracut": "initramfs-*.img"} {
		b := newBed(t)
		b.want()
		for _, version := range []string{"6.1.0-8", "6.1.0-9", "6.1.0-10"} {
			b.addKernel(version, image, "usr/lib/modules/vmw_pvscsi.ko")
		}
		b.want("cannot check", "cannot check")
		b.Write("/", program, "")
		b.fix("future kernel", "6.1.0-10", "6.1.0-9")
		b.Remove("/lib/modules/6.1.0-10/modules.dep")
		b.want("no driver virtio_blk or virtio_net")
	}
}

func TestFutureKernels(t *testing.T) {
	b := newBed(t)
	b.addKernel("6.1.0-9", "initrd.img-*", "usr/lib/modules/virtio_blk.ko")
	b.Write("/usr/sbin", "mkinitramfs", "")
	b.Write("/etc/initramfs-tools", "initramfs.conf", "# MODULES: [ most | netboot | dep | list ]\nMODULES=most", "modules", "raid1\n# virtio_blk")
	b.want()
	b.Write("/etc/initramfs-tools", "conf.d/driver-policy", "MODULES=dep # not most")
	b.fix("future kernel")
	if got := b.Text("/etc/initramfs-tools/modules"); b.changes != nil || !strings.HasPrefix(got, "raid1\n") {
		t.Error(b.changes, got)
	}
}

func TestNICNames(t *testing.T) {
	b := newBed(t)
	for _, n := range "abcd" {
		b.NIC("en"+string(n), "00:50:56:00:00:0"+string(n))
	}
	b.Write("/run/systemd/network", "10-netplan-ena.link", "[Match]\nPermanentMACAddress=00:50:56:00:00:0A\n\n[Link]\nName=ena",
		"10-netplan-enb.link", "[Match]\nDriver=hv_netvsc\nPermanentMACAddress=00:50:56:00:00:0b\n\n[Link]\nName=enb")
	b.Write("/etc/udev/rules.d", "70-persistent-net.rules", `SUBSYSTEM=="net", ACTION=="add", DRIVERS=="?*", ATTR{address}=="00:50:56:00:00:0c", NAME="enc"`)
	b.fix("interface enb", "interface end")
}

func TestFallbackLoader(t *testing.T) {
	b := newBed(t)
	b.Write("/sys/firmware/efi", "fw_platform_size", "64")
	b.want("not mounted")
	b.Mount("sda2", "/boot/efi")
	for _, vendor := range []string{"centos", "debian"} {
		b.Write("/boot/efi/EFI/"+vendor, "grubx64.efi", vendor, "grubaa64.efi", vendor)
	}
	if b.want("fallback loader")[0].Apply != nil {
		t.Error("one of two loaders was chosen without a boot entry")
	}
	const global = "-8be4df61-93ca-11d2-aa0d-00e098032b8c"
	b.Write("/sys/firmware/efi/efivars", "BootCurrent"+global, "attr\x01", "Boot0A01"+global, "attr"+strings.ReplaceAll(`\EFI\DEBIAN\shimx64.efi`, "", "\x00"))
	b.Write("/var/lib/dpkg/info", "grub-efi-amd64.templates", "", "grub-efi-arm64.templates", "")
	b.fix("fallback loader")
	if got := b.Text(b.Glob("/boot/efi/EFI/BOOT/*")[0]); got != "debian" || len(b.changes) != 1 {
		t.Error(got, b.changes)
	}
}

func TestDeviceNames(t *testing.T) {
	b := newBed(t)
	b.Disk("vdb") // it is the copy's second disk too
	b.Link("/dev/disk/by-uuid/one", "/dev/sda1")
	b.Link("/dev/disk/by-partuuid/two", "/dev/sda2")
	b.Link("/dev/disk/by-path/pci-0-part2", "/dev/sda2")
	const rest = "\n# / was on /dev/sda1 during installation\n/dev/sda10 /old ext4 noauto\n/dev/vdb /srv xfs\n/dev/sr0 /media auto"
	b.Write("/etc", "fstab", "/dev/sda1\t/ ext4 defaults 0 1\n/dev/disk/by-path/pci-0-part2 none swap sw"+rest)
	b.fix("/dev/sda1", "by-path")
	if got := b.Text("/etc/fstab"); got != "UUID=one / ext4 defaults 0 1\nPARTUUID=two none swap sw"+rest {
		t.Error(got)
	}
	b.Write("/", "etc/crypttab", "secret /dev/sda2 none luks", "proc/cmdline", "root=/dev/sda1 ro", "etc/lvm/devices/system.devices", "IDTYPE=sys_wwid IDNAME=naa.6001 DEVNAME=/dev/sda2")
	b.want("crypttab", "command line", "system.devices")
}

func TestLVMFilters(t *testing.T) {
	for setting, want := range map[string][]string{
		`global_filter = [ "a|^/dev/sd|", "r|.*|" ]`:               {"global_filter in /etc/lvm/lvm.conf rejects the LVM volume on sda2, which is /dev/vda2"},
		"filter = [ \"a|^/dev/sd[a-z]2$|\", # root\n\t\"r/.*/\" ]": {"filter in"},
		`filter = "r|.*|"`:       {"filter in"},
		`# filter = [ "r|.*|" ]`: nil,
		`global_filter = [ "a|^/dev/vd|", "a|^/dev/sd|", "r|.*|" ]`:                       nil,
		`global_filter=["r|/dev/zd.*|","r|/dev/rbd.*|"]`:                                  nil,
		`filter = [ "a|^/dev/disk/by-id/lvm-pv-uuid-one$|", "r|.*|" ]`:                    nil,
		`filter = [ "a|^/dev/disk/by-id/wwn-0x5000-part2$|", "r|.*|" ] # the root's disk`: {"filter in"},
	} {
		b := newBed(t)
		b.Stack("dm-0", "sda2", "dm/uuid", "LVM-"+strings.Repeat("g", 32)+"root")
		b.Link("/dev/disk/by-id/lvm-pv-uuid-one", "/dev/sda2")
		b.Link("/dev/disk/by-id/wwn-0x5000-part2", "/dev/sda2")
		b.Write("/etc/lvm", "lvm.conf", "devices {\n\t"+setting+"\n}")
		b.want(want...)
		b.Write("/etc/lvm", "lvmlocal.conf", `devices { filter = [ "a|.*|" ] global_filter = [ "a|.*|" ] }`)
		b.want()
	}
}

func TestFirmwareRAID(t *testing.T) {
	b := newBed(t)
	b.Stack("md0", "sda2", "md/metadata_version", "1.2")
	b.want()
	b.Stack("md127", "sda", "md/metadata_version", "external:imsm")
	b.want("md127 is an Intel")
}

func TestExcludedDisks(t *testing.T) {
	b := newBed(t)
	b.Link("/dev/disk/by-label/scratch", "/dev/sdx")
	b.Write("/etc", "fstab", `LABEL="scratch" /srv ext4 noatime,nofail`)
	b.want()
	b.Write("/etc", "fstab", `LABEL="scratch" /srv ext4 noatime`)
	group := "LVM-" + strings.Repeat("g", 32)
	b.Stack("dm-0", "sdx", "dm/uuid", group+"one")
	b.want("the boot waits")
	b.Stack("dm-1", "sda2", "dm/uuid", group+"two")
	b.want("shares a volume group")
	b.Mount("sdx", "/boot")
	b.want("boots from it")
}

func TestTPM(t *testing.T) {
	clevis := func(pin string) string {
		return `"clevis","jwe":{"protected":"` + base64.RawURLEncoding.EncodeToString([]byte(`{"clevis":{"pin":"`+pin+`"}}`)) + `"}`
	}
	for token, want := range map[string][]string{`"systemd-tpm2"`: {"secret is unlocked"}, clevis("tpm2"): {"secret is unlocked"}, clevis("tang"): nil} {
		b := newBed(t)
		b.Stack("dm-0", "sda2", "dm/uuid", "CRYPT-LUKS2-0123-secret", "dm/name", "secret")
		b.Write("/dev", "sda2", strings.Repeat("\x00", 4096)+`{"keyslots":{},"tokens":{"0":{"type":`+token+`,"keyslots":["1"]}}}`+"\x00\x00")
		b.want(want...)
	}
}
