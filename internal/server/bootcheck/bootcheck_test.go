package bootcheck

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/base/cpio"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/hardware/hardwaretest"
)

// bed is a server with its root on sda1, and an excluded disk sdx.
type bed struct {
	*hardwaretest.Tree
	t       *testing.T
	changes []string // the commands that have changed something
	full    bool     // dracut fails, and leaves no image
	squash  bool     // dracut puts the files into a file system within the image
	images  Images
}

func newBed(t *testing.T) *bed {
	b := &bed{Tree: hardwaretest.New(t), t: t, images: Images{}}
	b.Disk("sda")
	b.Disk("sdx")
	b.Partition("sda", 1, 2048)
	b.Partition("sda", 2, 32768)
	b.Mount("sda1", "/")
	return b
}

func archive(files map[string]string) string {
	var buf bytes.Buffer
	a := cpio.NewWriter(&buf)
	for name, text := range files {
		a.File(name, []byte(text))
	}
	_ = a.Close()
	return buf.String()
}

// build writes an initramfs with LVM's configuration, and with virtio_blk if the settings ask for it.
func (b *bed) build(image string) {
	files := map[string]string{"usr/lib/modules/mptsas.ko.xz": "sas"}
	for _, file := range lvmFiles {
		files[file] = b.Text(file)
	}
	for _, line := range (Server{System: b.System}).lines("/etc/initramfs-tools/modules", "/etc/initramfs-tools/*.conf", "/etc/initramfs-tools/conf.d/*", "/etc/dracut.conf.d/*") {
		if line == "virtio_blk" || line == "MODULES=most" || line == `hostonly="no"` || strings.HasPrefix(line, "for dir in virtio block ") {
			files["usr/lib/modules/virtio_blk.ko.xz"] = "virtio"
		}
	}
	if b.squash {
		files = map[string]string{"squash-root.img": "hsqs"}
	}
	next := b.Path(image + ".tmp")
	if os.WriteFile(next, []byte(archive(files)), 0o600) != nil || os.Rename(next, b.Path(image)) != nil {
		b.t.Fatal("cannot write", image)
	}
}

func (b *bed) run(_ context.Context, _ string, command ...string) (string, error) {
	switch command[0] {
	case "update-initramfs":
		b.build("/boot/initrd.img-" + command[3])
	case "dracut":
		if b.build(command[2]); b.full {
			b.Remove(command[2])
			return "", os.ErrInvalid
		}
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
	problems, err := Server{b.System, d, b.run, b.images}.Check(b.t.Context())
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

func (b *bed) addKernel(version, image string) {
	b.Write("/lib/modules/"+version, "modules.builtin", "kernel/drivers/virtio/virtio_pci.ko", "modules.dep", "kernel/drivers/block/virtio_blk.ko.xz:\nkernel/drivers/net/virtio_net.ko.xz:")
	b.Write("/boot", "vmlinuz-"+version, "")
	b.build("/boot/" + strings.Replace(image, "*", version, 1))
}

func TestInitramfsOfTheRunningAndNewerKernels(t *testing.T) {
	for program, image := range map[string]string{"/usr/sbin/mkinitramfs": "initrd.img-*", "/usr/bin/dracut": "initramfs-*.img"} {
		b := newBed(t)
		b.want()
		for _, version := range []string{"6.1.0-8", "6.1.0-9", "6.1.0-10"} {
			b.addKernel(version, image)
		}
		b.want("cannot check", "cannot check")
		b.Write("/", program, "")
		b.fix("future kernel", "6.1.0-10", "6.1.0-9")
		b.Remove("/lib/modules/6.1.0-10/modules.dep")
		b.want("no driver virtio_blk or virtio_net")
	}
}

func TestAFixedListOfModulesOnlyGetsVirtio(t *testing.T) {
	b := newBed(t)
	b.Write("/usr/sbin", "mkinitramfs", "")
	b.Write("/etc/initramfs-tools", "initramfs.conf", "MODULES=list", "modules", "raid1\n# virtio_blk")
	b.addKernel("6.1.0-9", "initrd.img-*")
	b.fix("future kernel may lack the virtio", "lacks virtio_blk")
	if got := b.Text("/etc/initramfs-tools/modules"); b.Has(generators[0].file) || !strings.HasPrefix(got, "raid1\n") {
		t.Error(got)
	}
}

// An initramfs that is built in the copy must have the driver of the server's own controller.
func TestAnInitramfsMustNotFollowTheHardware(t *testing.T) {
	for program, settings := range map[string]struct{ generic, hostOnly []string }{
		"/usr/sbin/mkinitramfs": {
			[]string{"etc/initramfs-tools/initramfs.conf", "# MODULES: [ most | netboot | dep | list ]\nMODULES=most", "etc/initramfs-tools/modules", "virtio_blk"},
			[]string{"etc/initramfs-tools/conf.d/driver-policy", "MODULES=dep # not most"}},
		"/usr/bin/dracut": {
			[]string{"etc/dracut.conf.d/00-site.conf", `hostonly="no"`, "etc/dracut.conf.d/redoubt.conf", comment + `add_drivers+=" virtio_pci virtio_blk "`},
			[]string{"usr/lib/dracut/dracut.conf.d/01-dist.conf", `hostonly="yes"`}},
	} {
		b := newBed(t)
		b.Write("/", append(settings.generic, program, "")...)
		b.addKernel("6.1.0-9", "initrd.img-*")
		b.want()
		b.Write("/", settings.hostOnly...)
		b.fix("only the disk drivers of the computer", "failback to other hardware")
		if err := RestoreInitramfsSettings(b.System); err != nil {
			t.Fatal(err)
		}
		b.want("only the disk drivers of the computer", "failback to other hardware")
	}
}

func TestAFailedRebuildKeepsTheInitramfs(t *testing.T) {
	b := newBed(t)
	b.Write("/usr/bin", "dracut", "")
	b.addKernel("6.1.0-9", "initramfs-*.img")
	b.full = true
	if err := b.want("future kernel", "lacks")[1].Apply(t.Context()); err == nil || !b.Has("/boot/initramfs-6.1.0-9.img") {
		t.Error("the image is gone, or there is no error:", err)
	}
}

// With the drivers still set, the next kernel upgrade would fail in the same full /boot.
func TestAFailedRebuildRestoresTheSettings(t *testing.T) {
	for _, before := range []string{"", comment + `add_drivers+=" virtio_pci virtio_blk "`} { // Version 0.4.0 wrote the second.
		b, file := newBed(t), generators[1].file
		if b.Write("/usr/bin", "dracut", ""); before != "" {
			b.Write("/", file, before)
		}
		b.addKernel("6.1.0-9", "initramfs-*.img")
		b.full = true
		problems := b.want("future kernel", "lacks")
		if err := problems[0].Apply(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := problems[1].Apply(t.Context()); !errors.Is(err, os.ErrInvalid) || b.Text(file) != before || b.Has(file) != (before != "") {
			t.Errorf("got error %v and the settings %q", err, b.Text(file))
		}
	}
}

func TestTheSettingsDecideForASquashedInitramfs(t *testing.T) {
	b := newBed(t)
	b.squash = true
	b.Write("/usr/bin", "dracut", "")
	b.addKernel("6.1.0-9", "initramfs-*.img")
	b.fix("future kernel", "may lack")

	b.Stack("dm-0", "sda2", "dm/uuid", "LVM-"+strings.Repeat("g", 32)+"root")
	b.Write("/etc/lvm", "lvm.conf", `devices { filter = [ "a|^/dev/sd|", "r|.*|" ] }`)
	b.fix("filter in", "has an LVM filter")
}

func TestFormatsOfAnInitramfs(t *testing.T) {
	microcode := archive(map[string]string{"kernel/x86/microcode/GenuineIntel.bin": "odd"}) + strings.Repeat("\x00", 400)
	for _, compress := range []string{"cat", "gzip", "zstd", "xz --check=crc32", "lzma", "lz4 -l", "bzip2", "lzop"} {
		t.Run(compress, func(t *testing.T) {
			b, words := newBed(t), strings.Fields(compress)
			cmd := exec.Command(words[0], words[1:]...)
			if cmd.Err != nil {
				t.Skip(cmd.Err)
			}
			cmd.Stdin = strings.NewReader(archive(map[string]string{"usr/lib/modules/virtio_blk.ko": "x", "etc/lvm/lvm.conf": "text"}))
			main, err := cmd.Output()
			s := Server{System: b.System, Images: b.images}
			read := func(content []byte) *image {
				if err != nil || os.WriteFile(b.Path("/initrd"), append([]byte(microcode), content...), 0o600) != nil {
					t.Fatal("cannot write the image", err)
				}
				return s.readImage(t.Context(), "/initrd")
			}
			m := read(main)
			if m.err != nil || notListed(m.modules, "virtio_blk") != nil || m.lvm[lvmFiles[0]] != "text" {
				t.Errorf("%+v", m)
			}
			if s.readImage(t.Context(), "/initrd") != m {
				t.Error("an unchanged image was read again")
			}
			if read(main[:len(main)/2]).err == nil {
				t.Error("half an image was accepted")
			}
		})
	}
}

func TestCloudInit(t *testing.T) {
	for list, want := range map[string][]string{"[ Ec2, None ]": {"source Ec2"}, `["NoCloud"] # Proxmox`: {"source NoCloud"}, "[ NoCloud, Ec2, None ]": nil, "[ None ]": nil} {
		b := newBed(t)
		b.Write("/etc/cloud", "cloud.cfg", "datasource_list: [ Azure ]", "cloud.cfg.d/90_dpkg.cfg", "datasource_list: "+list, "cloud-init.disabled", "")
		b.want()
		b.Remove("/etc/cloud/cloud-init.disabled")
		b.fix(want...)
	}
}

func TestCloudInitIsSkippedOnlyInTheCopy(t *testing.T) {
	b := newBed(t)
	_, command, _ := strings.Cut(skipInCopy, "ExecCondition=")
	for _, family := range []string{"PowerEdge", "Redoubt server copy"} {
		b.Write("/sys/class/dmi/id", "product_family", family)
		if err := exec.Command("sh", "-c", strings.Replace(command, "/sys/", b.Root+"/sys/", 1)).Run(); (err != nil) != b.IsCopy() {
			t.Errorf("%s: %v", family, err)
		}
	}
}

func TestProfilesThatMatchADriver(t *testing.T) {
	b := newBed(t)
	b.NIC("eth0", "00:0d:3a:00:00:01")
	b.fix("interface eth0")
	b.Write("/run/systemd/network", "10-netplan-eth0.network", "[Match]\nPermanentMACAddress=00:0d:3a:00:00:01\nDriver=hv_netvsc\nName=eth0\n\n[Network]\nDHCP=ipv4",
		"10-sriov.network", "[Match]\nDriver=mlx5_core", "20-other.network", "[Match]\nName=eth0\nDriver=!mlx*")
	b.fix("eth0 only with the driver hv_netvsc")

	b.Write("/sys/class/net/eth0", "address", "00:0d:3a:00:00:02") // The card was replaced.
	b.fix("interface eth0")

	b.Write("/etc/systemd/network", "30-physical.network", "[Match]\nName=eth0\nDriver=!virtio_net")
	if p := b.want("30-physical.network")[0]; p.Apply != nil || p.Hint == "" {
		t.Errorf("a drop-in would take the server's own card off the network: %+v", p)
	}
}

func TestZFSPools(t *testing.T) {
	b := newBed(t)
	label := func(device, pool string) {
		b.Write("/run/udev/data", "b"+b.Block(device).Attribute("dev"), "E:ID_FS_LABEL="+pool+"\nE:ID_FS_TYPE=zfs_member")
	}
	label("sda2", "tank")
	label("sdx", "rpool")
	b.want()
	b.Write("/proc/self", "mountinfo", b.Text("/proc/self/mountinfo")+"\n30 1 0:27 / /usr rw shared:1 - zfs rpool/ROOT/usr rw,xattr")
	b.want("holds the file system /usr")
	label("sdx", "tank")
	b.want("shares a volume group, array or file system with sda")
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
	const rest = "\n# / was on /dev/sda1 during installation\n/dev/sda10 /old ext4 noauto\n/dev/vdb /srv xfs\n/dev/sr0 /media auto noauto"
	b.Write("/etc", "fstab", "/dev/sda1\t/ ext4 defaults 0 1\n/dev/disk/by-path/pci-0-part2 none swap sw"+rest)
	b.fix("/dev/sda1", "by-path")
	if got := b.Text("/etc/fstab"); got != "UUID=one / ext4 defaults 0 1\nPARTUUID=two none swap sw"+rest {
		t.Error(got)
	}
	b.Write("/", "etc/crypttab", "secret /dev/sda2 none luks", "proc/cmdline", "root=/dev/sda1 ro", "etc/lvm/devices/system.devices", "IDTYPE=sys_wwid IDNAME=naa.6001 DEVNAME=/dev/sda2")
	b.want("crypttab", "command line", "system.devices")
}

func TestMissingDevices(t *testing.T) {
	b := newBed(t)
	b.Write("/etc", "fstab", "UUID=two /srv ext4")
	b.want() // without udev, there are no links to look for
	b.Link("/dev/disk/by-uuid/one", "/dev/sda1")
	b.want("UUID=two, which does not exist")
	b.Write("/etc", "fstab", `/dev/sdz1 /lost ext4 defaults
UUID="one" /srv ext4 defaults
/dev/root / ext4 defaults
/dev/disk /chroot/dev/disk none bind
UUID=two /usb ext4 nofail
UUID=two /san ext4 _netdev
UUID=two /later ext4 x-systemd.automount
LABEL=my\040disk /data ext4 defaults
nas:/home /home nfs defaults
tmpfs /tmp tmpfs defaults`)
	b.want("/dev/sdz1, which does not exist")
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
		b.fix(want...)
		b.Write("/etc/lvm", "lvm.conf", "devices {\n\t"+setting+"\n}")
		b.Write("/etc/lvm", "lvmlocal.conf", `devices { filter = [ "a|.*|" ] global_filter = [ "a|.*|" ] }`)
		b.want()
	}
}

func TestTheFixOfAnLVMFilterReachesTheInitramfs(t *testing.T) {
	const before = "devices {\n\t# global_filter = [ \"a|.*|\" ]\n\tglobal_filter = [ \"a|^/dev/mapper/mpath|\", # \"SAN\"\n\"r|.*|\" ]\n}"
	b := newBed(t)
	b.Disk("sdb")
	b.Stack("dm-1", "sdb", "dm/uuid", "mpath-36001")
	b.Stack("dm-2", "dm-1", "dm/uuid", "part3-mpath-36001")
	b.Stack("dm-3", "dm-2", "dm/uuid", "LVM-"+strings.Repeat("g", 32)+"root")
	b.Write("/", "usr/sbin/mkinitramfs", "", "etc/initramfs-tools/initramfs.conf", "MODULES=most", "etc/lvm/lvmlocal.conf", before)
	b.addKernel("6.1.0-9", "initrd.img-*")
	problems := b.want("which is /dev/vdb3", "has an LVM filter")
	if err := problems[0].Apply(t.Context()); err != nil || b.Text("/etc/lvm/lvmlocal.conf") != strings.Replace(before, `[ "a|^`, `[ "a|^/dev/vd|", "a|^`, 1) {
		t.Error(err, b.Text("/etc/lvm/lvmlocal.conf"))
	}
	b.fix("has an LVM filter")

	b.Disk("vdz") // The filter may be there to hide this disk.
	b.Write("/etc/lvm", "lvmlocal.conf", before)
	b.build("/boot/initrd.img-6.1.0-9")
	if b.want("global_filter")[0].Apply != nil {
		t.Error("the fix would change which disks the server itself uses")
	}
}

func TestFirmwareRAID(t *testing.T) {
	b := newBed(t)
	b.Stack("md0", "sda2", "md/metadata_version", "1.2")
	b.want()
	b.Stack("md127", "sda", "md/metadata_version", "external:imsm")
	b.want("md127 is an Intel")
	b.Write("/proc", "cmdline", "ro mdadm.imsm.test=1")
	b.want()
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

func TestEncryptedVolumes(t *testing.T) {
	header := func(pin string) string {
		return base64.RawURLEncoding.EncodeToString([]byte(`{"clevis":{"pin":` + pin + `}}`))
	}
	clevis := func(pin string) string { return `"clevis","jwe":{"protected":"` + header(pin) + `"}` }
	for token, want := range map[string][]string{`"systemd-tpm2"`: {"TPM"}, clevis(`"tpm2"`): {"TPM"}, clevis(`"tang"`): {"Tang"}, `"systemd-recovery"`: nil,
		clevis(`"sss","sss":{"t":1,"jwe":["` + header(`"tang"`) + `..iv.text.tag"]}`): {"Tang"}} {
		b := newBed(t)
		b.Stack("dm-0", "sda2", "dm/uuid", "CRYPT-LUKS2-0123-secret", "dm/name", "secret")
		b.Write("/dev", "sda2", strings.Repeat("\x00", 4096)+`{"keyslots":{},"tokens":{"0":{"type":`+token+`,"keyslots":["1"]}}}`+"\x00\x00")
		if got := Summary(b.want(want...)); got != "" {
			t.Error("health would report", got)
		}
	}
}

func TestDracutIsAskedOnlyForDriversThatExist(t *testing.T) {
	modules := t.TempDir()
	for _, dir := range []string{"virtio/a", "nvme/host", "message/fusion/a"} {
		if err := os.MkdirAll(modules+"/6.1/kernel/drivers/"+dir, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	script := "kernel=6.1; " + strings.ReplaceAll(generators[1].text, "/lib/modules", modules) + "; echo $add_drivers"
	if out, err := exec.Command("bash", "-c", script).CombinedOutput(); string(out) != "=drivers/virtio =drivers/message/fusion\n" {
		t.Errorf("dracut would add %s: %v", out, err)
	}
}
