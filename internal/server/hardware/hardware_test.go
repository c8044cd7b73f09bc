package hardware_test

import (
	"errors"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/hardware"
	"github.com/redoubt-dr/redoubt/internal/server/hardware/hardwaretest"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func equal[T any](t *testing.T, got, want T) {
	if t.Helper(); !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}

func TestDisks(t *testing.T) {
	c := hardwaretest.New(t)
	for name := range strings.FieldsSeq("loop0 ram0 zram0 nbd0 sr0 fd0 mmcblk0boot0 zd16 md127") {
		c.Disk(name)
	}
	c.Disk("sda", "device/vpd_pg80", "\x00\x80\x00\x20   S3Z9 \x00", "device/wwid", "t10.ATA     Samsung   S3Z9")
	c.Partition("sda", 1, 2048)
	c.Stack("bcache0", "sda1")
	c.Disk("sdb", "device/wwid", "naa.6001")
	c.Disk("sdc", "device/wwid", "naa.6001")
	c.Stack("dm-0", "sdb sdc", "dm/uuid", "mpath-36001")
	c.Stack("dm-1", "dm-0", "dm/uuid", "part1-mpath-36001")
	c.Disk("sdd", "size", "0")
	c.Disk("sde", "queue/zoned", "host-managed")
	c.Stack("nvme0n1", "", "wwid", "eui.01", "device/serial", "N1  ")
	c.Disk("nvme0c0n1", "hidden", "1", "wwid", "eui.01", "device/serial", "N1  ")
	c.Disk("nvme0c1n1", "hidden", "1")
	c.Stack("pmem0", "", "queue/dax", "1")
	c.Stack("pmem1s", "")
	c.Disk("vda", "serial", "data", "size", fmt.Sprint(uint64(redoubt.MaxDiskSize/512+1)))
	var got []string
	for _, d := range must(c.Disks()) {
		got = append(got, fmt.Sprintf("%s %s %s/%s %t", d.Name, d.Queues, d.Serial, d.WWID, d.Unsupported == ""))
	}
	equal(t, got, []string{"dm-0 [sdb sdc] /naa.6001 true", "nvme0n1 [nvme0c0n1 nvme0c1n1] N1/eui.01 true", "pmem0 [pmem0] / false", "pmem1s [pmem1s] / false",
		"sda [sda] S3Z9/t10.ATA Samsung S3Z9 true", "sde [sde] / false", "vda [vda] data/ false"})
	equal(t, c.Beneath("dm-1"), []string{"dm-0"})
	equal(t, c.Beneath(c.MountedAt("/")), nil)
}

func TestContentID(t *testing.T) {
	const id, hex = "11111111-2222-3333-8444-555555555555", "11111111222233338444555555555555"
	for _, k := range []struct{ command, input, want string }{
		{"true", "", ""},
		{"sfdisk --no-reread --no-tell-kernel", "label: gpt\nlabel-id: " + id + "\n", "gpt:" + hex},
		{"sfdisk --no-reread --no-tell-kernel", "label: dos\nlabel-id: 0x01020304\n", "mbr:04030201"},
		{"mkswap -p 4096 -U " + id, "", "swap:" + hex},
		{"mkfs.ext4 -U " + id, "", "ext:" + hex},
	} {
		c := hardwaretest.New(t)
		c.Disk("sda")
		c.Format("sda", k.input, strings.Fields(k.command)...)
		equal(t, must(c.Disks())[0].ContentID, k.want)
	}
}

func TestExcludedDisksAreNotRead(t *testing.T) {
	c := hardwaretest.New(t)
	c.Disk("sda", "serial", "A")
	c.Disk("sdb", "serial", "B")
	c.Partition("sda", 1, 2048)
	c.Mount("sda1", "/")
	excluded := must(c.Disks())[1:]
	events := must(unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC))
	defer func() { _ = unix.Close(events) }()
	must(unix.InotifyAddWatch(events, c.Path("/dev/sdb"), unix.IN_OPEN))
	opened := func() bool {
		n, _ := unix.Read(events, make([]byte, 4096))
		return n > 0
	}
	must(c.DisksWithoutReading(excluded))
	equal(t, opened(), false)
	equal(t, must(c.HardwareWithoutReading(excluded)).BootDevice, "sda")
	equal(t, opened(), false)

	c.Write("/sys/block/sdb", "serial", "replaced")
	must(c.DisksWithoutReading(excluded))
	equal(t, opened(), true)
}

func TestMatch(t *testing.T) {
	parse := func(list string) (disks []server.Disk) { // DEVICE/SIZE/CONTENT/SERIAL/WWID
		for word := range strings.FieldsSeq(list) {
			f := strings.Split(word+"///", "/")
			disks = append(disks, server.Disk{Name: f[0], Device: f[0], Size: uint64(f[1][0]), ContentID: f[2], Serial: f[3], WWID: f[4]})
		}
		return disks
	}
	for name, k := range map[string]struct{ known, present, want string }{
		"swapped":                    {"sda/1//A sdb/1//B", "sda/1//B sdb/1//A", "sda=sdb sdb=sda"},
		"swapped without serials":    {"sda/1/x sdb/1/y", "sda/1/y sdb/2/x", "sda=sdb sdb=sda"},
		"repartitioned":              {"sda/1/x/A", "sdb/2/y/A", "sda=sdb"},
		"new hardware":               {"sda/1/x/A/a sdb/1/y/B/b", "vda/3/y/C vdb/3/x/D/d", "sda=vdb sdb=vda"},
		"other serial":               {"sda/1//A", "sda/1//B", "-sda +sda"},
		"other content":              {"sda/1/x", "sda/1/y", "-sda +sda"},
		"blank replacement":          {"sda/1/x", "sda/1", "-sda +sda"},
		"other namespace":            {"n1/1//A/a", "n1/1//A/b", "-n1 +n1"},
		"cloned to a second disk":    {"sda/1/x/A", "sda/1/x/B sdb/1/x/A", "sda=sdb +sda"},
		"one serial for all":         {"sda/1/x/A sdb/1/y/A", "sda/1/y/A", "sdb=sda -sda"},
		"two equally good":           {"sda/1/x", "vda/1/x vdb/1/x", "-sda +vda +vdb"},
		"blank, then used and grown": {"sda/1 sdb/1", "sda/1/x sdb/2", "sda=sda sdb=sdb"},
		"blank and swapped":          {"sda/1 sdb/2", "sda/2 sdb/1", "sda=sdb sdb=sda"},
		"blank and smaller":          {"sda/2", "sda/1", "-sda +sda"},
	} {
		t.Run(name, func(t *testing.T) {
			var got []string
			found, missing, unknown := hardware.Match(parse(k.known), parse(k.present))
			for _, d := range found {
				got = append(got, d.Name+"="+d.Device)
			}
			for _, d := range missing {
				got = append(got, "-"+d.Name)
			}
			for _, d := range unknown {
				got = append(got, "+"+d.Device)
			}
			equal(t, got, strings.Fields(k.want))
		})
	}
}

func TestSwap(t *testing.T) {
	const mib = 1 << 20
	page := uint64(os.Getpagesize())
	c := hardwaretest.New(t)
	c.Disk("sda")
	c.Disk("sdb")
	c.Partition("sda", 1, 63)
	c.Partition("sda", 2, 16*2048)
	c.Stack("dm-0", "sda2 sdb")
	c.Stack("dm-1", "dm-0", "dm/name", "secret")
	c.Stack("dm-2", "sdb")
	c.Stack("md0", "sdb")
	c.Stack("zram0", "")
	number := func(name string) string { return c.Block(name).Attribute("dev") }
	tables := map[string][]string{
		"dm-0": {"0 4096 linear " + number("sda2") + " 2048", "4096 8192 linear " + number("sdb") + " 6144"},
		"dm-1": {"0 8192 crypt aes-xts-plain64 :64:logon:cryptsetup:1 7 " + number("dm-0") + " 2048 1 allow_discards"},
		"dm-2": {"0 8192 thin " + number("sdb") + " 1"},
	}
	for swap, want := range map[string]map[string][]redoubt.Extent{
		"/dev/sdb partition":           {"sdb": {{Off: page, Len: 4*mib - page}}},
		"/dev/sda1 partition":          {"sda": {{Off: 32<<10 + page, Len: 4*mib - page - 4096}}},
		"/dev/dm-0 partition":          {"sda": {{Off: 17*mib + page, Len: 2*mib - page}}, "sdb": {{Off: 3 * mib, Len: 2 * mib}}},
		"/dev/mapper/secret partition": {"sda": {{Off: 18*mib + page, Len: mib - page}}, "sdb": {{Off: 3 * mib, Len: 3 * mib}}},
		"/dev/vg/sdb partition":        {},
		"/dev/dm-2 partition":          {},
		"/dev/md0 partition":           {},
		"/dev/zram0 partition":         {},
		"/sdb file":                    {},
	} {
		c.Write("/proc", "swaps", fmt.Sprintf("Filename\tType\tSize\tUsed\tPriority\n%s\t%d\t0\t-2", swap, (4*mib-page)>>10))
		equal(t, must(c.SwapWith(tables)), want)
	}
}

func TestID(t *testing.T) {
	const dmi = "/sys/class/dmi/id"
	c := hardwaretest.New(t)
	c.Write(dmi, "product_serial", "To Be Filled By O.E.M.", "board_serial", "ZM148S0123")
	equal(t, must(c.ID()), "uuid:564d1c2a-77e0-41b3-9d5e-0f6a8c3b21d4")
	for _, id := range []string{"03000200-0400-0500-0006-000700080009", "00000000-0000-0000-0000-000000000000", "FFFFFFFF-FFFF-FFFF-FFFF-FFFFFFFFFFFF", "12345678-1234-5678-90ab-cddeefaabbcc"} {
		c.Write(dmi, "product_uuid", id)
		equal(t, must(c.ID()), "board:zm148s0123")
	}
	c.Write(dmi, "board_serial", "0123456789")
	c.NIC("eth2", "00:00:00:00:00:01", "addr_assign_type", "1")
	if _, err := c.ID(); !errors.Is(err, redoubt.ErrNotFound) {
		t.Error(err)
	}
	c.NIC("eth0", "00:50:56:00:00:02")
	c.NIC("eth1", "00:50:56:00:00:02", "bonding_slave/perm_hwaddr", "00:50:56:00:00:01")
	equal(t, must(c.ID()), "mac:00:50:56:00:00:01")
}

func TestHardware(t *testing.T) {
	c := hardwaretest.New(t)
	c.Disk("sda")
	c.Disk("sdb")
	c.Disk("sdc")
	c.Partition("sdc", 1, 2048)
	c.Mount("sda", "/")
	c.Write("/dev", "sdb", fmt.Sprintf("%390s%122s", "GRUB", ""))
	c.Write("/sys/devices/system/cpu", "cpu0/topology/core_id", "0", "cpu1/topology/core_id", "1", "cpu2/online", "0")
	c.NIC("ens192", "00:50:56:00:00:02")
	c.Write("/sys/class/net/br0", "type", "1", "address", "00:50:56:00:00:02")
	c.Link("/sys/class/net/ens192/master", "/sys/class/net/br0")
	want := server.Hardware{ID: must(c.ID()), CPUs: 2, Memory: 16 << 30, BootDevice: "sdb", NICs: []server.NIC{{Name: "ens192", MAC: "00:50:56:00:00:02"}}}
	equal(t, must(c.Hardware()), want)

	const global = "-8be4df61-93ca-11d2-aa0d-00e098032b8c"
	c.Write("/sys/firmware/efi/efivars", "BootCurrent"+global, "\x06\x00\x00\x00\x01", "Boot0A01"+global, "\x07\x00\x00\x00entry") // Write adds the byte 0A
	c.Write("/boot/efi/EFI/debian", "grub.cfg", "")
	c.Mount("sdc1", "/boot/efi")
	want.UEFI, want.BootEntry, want.BootDevice = true, []byte("entry\n"), "sdc"
	equal(t, must(c.Hardware()), want)

	const shim, attributes = "-605dab50-e046-4300-abb6-3dd810dd8b23", "\x06\x00\x00\x00"
	c.Write("/sys/firmware/efi/efivars", "SecureBoot"+global, attributes+"\x01", "SbatLevelRT"+shim, attributes+"sbat,1,2021030218")
	secure := want
	secure.SecureBoot, secure.Revocations = true, "sbat,1,2021030218\n"
	equal(t, must(c.Hardware()), secure)
	c.Write("/sys/firmware/efi/efivars", "MokSBStateRT"+shim, attributes+"\x01") // The shim verifies nothing.
	equal(t, must(c.Hardware()), want)

	c.NIC("ens224", "00:50:56:00:00:03")
	c.Write("/sys/class/net/bond0", "bonding/mode", "802.3ad 4")
	c.Link("/sys/class/net/ens224/master", "/sys/class/net/bond0")
	c.Write("/etc/systemd/system/sysinit.target.wants", "redoubt-server-report.service", "[Unit]")
	want.NICs, want.ReportsBoot = append(want.NICs, server.NIC{Name: "ens224", MAC: "00:50:56:00:00:03", Bond: "bond0"}), true
	equal(t, must(c.Hardware()), want)
}

func TestDefinitionSurvivesAReboot(t *testing.T) {
	before := must(hardware.Definition(server.Description{Group: "srv", Hardware: server.Hardware{CPUs: 2, Memory: 3900 << 20, BootDevice: "sdb"},
		Disks: []server.Disk{{Name: "sda", Device: "sda"}, {Name: "sdb", Device: "sdb"}}}))
	after := must(hardware.Definition(server.Description{Group: "srv", Hardware: server.Hardware{CPUs: 2, Memory: 3910 << 20, BootDevice: "sda"},
		Disks: []server.Disk{{Name: "sdb", Device: "sda"}, {Name: "sda", Device: "sdb"}}}))
	equal(t, after, before)
	equal(t, fmt.Sprint(after.Disks), "[{sdb vda} {sda vdb}]")
}
