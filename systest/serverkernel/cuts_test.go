package serverkernel

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/rounds"
)

func TestServerCuts(t *testing.T)          { testCuts(t, false, 1, 1) }
func TestServerCutsFull(t *testing.T)      { testCuts(t, false, 30, 5) }
func TestServerCutsBackports(t *testing.T) { testCuts(t, true, 30, 5) }

// A layout is a file system on some disks. Its scripts have the disks in $1 and $2, and a name in $name.
type layout struct {
	name     string
	devices  []string
	create   string
	assemble string // after a power failure
	volume   string
	stop     string
	fileSystem
}

type fileSystem struct{ format, mount, check string }

const (
	stripes = "dmsetup create $name --table \"0 98304 striped 2 8 $1 0 $2 0\""
	encrypt = "; dmsetup create $name --table \"0 40960 crypt aes-xts-plain64 $(printf %032d 1 2) 0 /dev/md$name 0\""
)

var (
	ext4 = fileSystem{"/sbin/mke2fs -Fqt ext4 -b 4096 -N 256 -E lazy_itable_init=0", "mount -t ext4", "e2fsck -fn"}
	// With these variables, mkfs.xfs accepts a small device.
	xfs = fileSystem{"TEST_DIR=1 TEST_DEV=1 QA_CHECK_FS=1 mkfs.xfs -fq -d noalign", "mount -t xfs -o nouuid", "xfs_repair -n -P -o bhash=64"}

	plain   = layout{"ext4", []string{"vda"}, ":", ":", "$1", ":", ext4}
	striped = layout{"xfs", []string{"vda", "vdb"}, stripes, stripes, "/dev/mapper/$name", "dmsetup remove $name", xfs}
	stacked = layout{"crypt", []string{"vda", "vdb"},
		"mdadm -qC /dev/md$name -R -l1 -n2 -e1.2 --bitmap=internal --assume-clean $1 $2" + encrypt,
		"mdadm -qA /dev/md$name -R --update=uuid $1 $2; mdadm -W /dev/md$name || :" + encrypt,
		"/dev/mapper/$name", "dmsetup remove $name; mdadm -qS /dev/md$name", ext4}
)

func testCuts(t *testing.T, backports bool, cuts, controls int) {
	m := machine{backports: backports, modules: []string{"xfs", "raid1", "dm_crypt", "aes_generic", "ecb", "xts"},
		programs: []string{"sbin/e2fsck", "sbin/mkfs.xfs", "sbin/xfs_repair", "sbin/mdadm"},
		drives:   []drive{{24 << 20, "if=virtio"}, {24 << 20, "if=virtio"}}}
	if !m.enter(t) {
		return
	}
	for _, l := range []layout{plain, striped, stacked} {
		t.Run(l.name, func(t *testing.T) {
			prefix := "name=0; set -- /dev/" + strings.Join(l.devices, " /dev/") + "; "
			sh(fmt.Sprintf("%s for d; do blkdiscard $d; done; %s; %s %s; %s %[4]s /mnt", prefix, l.create, l.format, l.volume, l.mount))
			t.Cleanup(func() { sh(prefix + "umount /mnt; " + l.stop) })
			b := &bed{layout: l, Tracker: follow(), work: newWorkload()}
			defer func() { b.Close() }()
			b.replica = newReplica(b, l.devices...)
			t.Run("Checked", func(t *testing.T) { b.testChecked(t, cuts, controls) })
			if l.name != stacked.name { // md writes its own metadata during a hold.
				t.Run("Frozen", func(t *testing.T) { b.testFrozen(t, controls) })
			}
			if l.name == striped.name || controls > 1 && l.name == plain.name {
				t.Run("Stalled", b.testStalled)
			}
			if b.scans != len(l.devices) {
				t.Errorf("%d disks were read in full, want only the first copy", b.scans)
			}
		})
	}
}

// bed is a layout under load. It is also the tracker of its replica, so that it knows each round's instant.
type bed struct {
	server.Tracker
	layout
	*replica
	work        *workload
	least, most uint64 // the number of records at the last instant
	rounds      int
	slowUntil   int  // the last round whose reads are slow
	unchecked   bool // a control
}

func (b *bed) Begin(fn func(string, redoubt.Extent)) error {
	b.rounds++
	b.least = b.work.finished.Load()
	defer func() { b.most = b.work.begun.Load() }()
	return b.Tracker.Begin(fn)
}

func (b *bed) Disturbed(disk string, e redoubt.Extent, fn func(redoubt.Extent)) {
	if !b.unchecked {
		b.Tracker.Disturbed(disk, e, fn)
	}
}

type slowDevice struct {
	rounds.Device
	bed *bed
}

// ReadAt lets the workload overtake a slow round.
func (d slowDevice) ReadAt(p []byte, off int64) (int, error) {
	if b := d.bed; b.rounds <= b.slowUntil {
		n := b.most + 1 + rand.Uint64N(ring/2)
		await(func() bool { return b.work.finished.Load() >= n })
	}
	return d.Device.ReadAt(p, off)
}

// judge mounts a copy of the replica as after a power failure, and checks its records and its file system.
func (b *bed) judge() error {
	prefix := "name=1; set --"
	for _, device := range b.devices {
		loop := sh(fmt.Sprintf("cp %s %[1]s.copy; d=$(losetup -f); losetup $d %[1]s.copy; echo $d", imagePath(device)))
		prefix += " " + loop
	}
	prefix += "; "
	defer sh(prefix + b.stop + "; for d; do losetup -d $d; done; rm /tmp/*.copy")
	sh(prefix + b.assemble)
	if _, err := try(prefix + b.mount + " " + b.volume + " /judge"); err != nil {
		return err
	}
	wrong := judgeRecords("/judge", b.least, b.most)
	_, err := try(prefix + "umount /judge; " + b.check + " " + b.volume)
	return errors.Join(wrong, err)
}

func (b *bed) testChecked(t *testing.T, cuts, controls int) {
	b.machine.OpenDisk = func(d server.Disk) (rounds.Device, error) {
		device, err := rounds.OpenDirect(d)
		return slowDevice{device, b}, err
	}
	inexact, memory := 0, b.machine.Memory
	point := func() {
		defer b.work.start()()
		b.work.advance(ring)
		for b.slowUntil = b.rounds + 2; !b.cut(); {
			inexact++
		}
		b.slowUntil, b.machine.Memory = 0, memory
	}
	for i := range cuts {
		if i%3 == 1 { // The rounds keep nothing, so each block is checked when the replica asks for it.
			b.machine.Memory = 0
		}
		point()
		if err := b.judge(); err != nil {
			t.Errorf("cut %d: %v", i, err)
		}
	}
	t.Logf("%d points took %d rounds; %d cuts were inexact; %d records", cuts, b.rounds, inexact, b.most)
	b.unchecked = true
	for range controls {
		point()
		err := b.judge()
		t.Log("control without the check:", err)
		if err == nil {
			t.Fail()
		}
	}
	b.unchecked = false
}

// testBadSector lets a SCSI disk report a medium error.
func testBadSector(t *testing.T) {
	const sector = 4661
	tracker := follow()
	defer tracker.Close()
	check(write("sda", 2<<20, 1<<20))
	r := newReplica(tracker, "sda")
	sh(fmt.Sprintf("cd /sys/module/scsi_debug/parameters; echo %d >medium_error_start; echo 1 >medium_error_count; %s echo 2 >opts", sector, scsiDebug))
	isPoint := r.cut()
	sh(scsiDebug + "echo 0 >opts")
	if bad := r.machine.Bad.List(); !isPoint || len(bad) != 1 || bad[0].Offset != sector*512 || r.differing() != 1 {
		t.Errorf("point: %t, bad blocks: %v, differing blocks: %d", isPoint, bad, r.differing())
	}
	check(write("sda", sector*512, 512))
	if !r.cut() || len(r.machine.Bad.List()) != 0 || r.differing() != 0 {
		t.Error("the block was not read after its repair")
	}
}
