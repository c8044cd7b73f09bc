package serverkernel

import (
	"bufio"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/track"
)

const plainDisk, slowDisk, largeDisk = "vda", "vdb", "vdc"

func TestServerTrack(t *testing.T)          { testTrack(t, false, 1) }
func TestServerTrackFull(t *testing.T)      { testTrack(t, false, 20) }
func TestServerTrackBackports(t *testing.T) { testTrack(t, true, 20) }

func testTrack(t *testing.T, backports bool, kills int) {
	m := machine{backports: backports, broken: true,
		modules: []string{"crct10dif_generic", "crc64_rocksoft_generic", "nvme", "sd_mod", "scsi_debug", "dm_round_robin"},
		drives:  []drive{{4 << 20, "if=virtio"}, {1 << 20, "if=virtio,throttling.iops-write=50"}, {4 << 40, "if=virtio"}, {4 << 20, "if=none,id=n"}},
		qemu:    "-device nvme-subsys,id=s -device nvme,serial=a,subsys=s -device nvme,serial=a,subsys=s -device nvme-ns,drive=n,shared=on"}
	if !m.enter(t) {
		return
	}
	await(func() bool { return len(nvmePaths()) == 2 })
	sh("echo round-robin >$(ls /sys/class/nvme-subsystem/*/iopolicy)")
	t.Run("Probe", testProbe)
	t.Run("Traps", testTraps)
	t.Run("Ranges", testRanges)
	t.Run("InFlight", testInFlight)
	t.Run("Faults", testFaults)
	t.Run("BadSector", testBadSector)
	t.Run("Unflushed", testUnflushed)
	t.Run("Sessions", testSessions)
	t.Run("Kills", func(t *testing.T) { testKills(t, kills) })
}

func nvmePaths() (names []string) {
	for _, path := range must(filepath.Glob("/sys/block/nvme?c?n1")) {
		names = append(names, filepath.Base(path))
	}
	return names
}

func nvmeDisk() server.Disk {
	return describe(filepath.Base(must(filepath.Glob("/sys/block/nvme?n1"))[0]), nvmePaths()...)
}

func pinned(pattern string) []string { return must(filepath.Glob(pinDir + "/track-*/" + pattern)) }

// newLoop returns the name of a loop device over a new file.
func newLoop(path string, size int) string {
	return sh(fmt.Sprintf("truncate -s %d %s; d=$(losetup -f); losetup $d %[2]s; echo ${d#/dev/}", size, path))
}

func expect(t *testing.T, what string, got []redoubt.Extent, want ...redoubt.Extent) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func awaitNothingLoaded() {
	await(func() bool {
		_, programs := ebpf.ProgramGetNextID(0)
		_, maps := ebpf.MapGetNextID(0)
		return errors.Is(programs, os.ErrNotExist) && errors.Is(maps, os.ErrNotExist) && sh("losetup -a") == ""
	})
}

func testProbe(t *testing.T) {
	if err := track.Probe(); err != nil {
		t.Fatal(err)
	}
	awaitNothingLoaded()
	if _, err := track.Open("/tmp"); redoubt.Hint(err) == "" {
		t.Errorf("without a BPF file system: %v", err)
	}
	sh("mount -t tmpfs none /sys/kernel/btf")
	defer sh("umount /sys/kernel/btf")
	if err := track.Probe(); !errors.Is(err, ebpf.ErrNotSupported) || redoubt.Hint(err) == "" {
		t.Errorf("without BTF: %v", err)
	}
}

// lost copies what rounds report while work runs, and counts the blocks that then differ.
func lost(tracker server.Tracker, d server.Disk, work func()) int {
	image, f := readAll(d), direct(d.Device, 0)
	defer f.Close()
	round := func() {
		time.Sleep(5 * time.Millisecond)
		for _, e := range begin(tracker) {
			must(f.ReadAt(image[e.Off:e.End()], int64(e.Off)))
		}
	}
	stop := repeat(round)
	work()
	stop()
	round()
	return differing(d, image)
}

func lostOn(d server.Disk, work func()) int {
	tracker := follow(d)
	defer tracker.Close()
	return lost(tracker, d, work)
}

func lostInFlight() int { return lostOn(describe(slowDisk), func() { writeOnce(slowDisk, 64) }) }

// lostByDiscard discards a volume of scattered extents, which becomes one request with several ranges.
func lostByDiscard() int {
	d := nvmeDisk()
	sh(`echo numa >$(ls /sys/class/nvme-subsystem/*/iopolicy)
		for i in 0 1 2 3; do echo $((i * 128)) 128 linear /dev/` + d.Device + ` $((i * 1024)); done | dmsetup create scattered`)
	defer sh("dmsetup remove scattered; echo round-robin >$(ls /sys/class/nvme-subsystem/*/iopolicy)")
	check(write(d.Device, 0, d.Size))
	return lostOn(d, func() { ioctl("dm-0", unix.BLKDISCARD, &redoubt.Extent{Len: 64 * block}) })
}

// lostByNesting writes until the kernel has skipped programs 20 times. A loop device completes large
// discards in soft interrupts, which the disk's hard interrupts cut into.
func lostByNesting(t *testing.T, detach string) (n int) {
	d, busy := describe(plainDisk), describe(newLoop("/tmp/busy", 2<<30))
	tracker := follow(d, busy)
	defer tracker.Close()
	for _, link := range pinned(detach) {
		check(os.Remove(link))
	}
	first := must(ebpf.LoadPinnedProgram(pinned("complete0")[0], nil))
	defer first.Close()
	skips := func() uint64 { return must(first.Stats()).RecursionMisses }
	session, before, written := must(tracker.Session(d.Name)), skips(), 0
	defer repeat(func() { ioctl(busy.Device, unix.BLKDISCARD, &redoubt.Extent{Len: busy.Size}) })()
	for ; skips() < before+20; written += 256 {
		writeOnce(d.Device, 256)
		n += 256
		check(tracker.Begin(func(disk string, e redoubt.Extent) {
			if disk == d.Name {
				n -= int(e.Len / block)
			}
		}))
	}
	t.Logf("%d writes, %d skips of the first copy", written, skips()-before)
	if must(tracker.Session(d.Name)) != session {
		t.Error("ordinary nesting has ended the session")
	}
	return n
}

func testTraps(t *testing.T) {
	broken := func(role string) int {
		check(track.Remove(pinDir))
		defer func() { check(track.Remove(pinDir)) }()
		return must(strconv.Atoi(string(must(child("/bin/broken", role).Output()))))
	}
	judge := func(trap string, lost, control int) {
		t.Logf("%s: %d blocks lost, and %d by the control", trap, lost, control)
		if lost != 0 || control == 0 {
			t.Fail()
		}
	}
	early, contiguous := broken("early"), broken("contiguous")
	judge("writes in flight", lostInFlight(), early)
	judge("scattered discard", lostByDiscard(), contiguous)
	d := nvmeDisk()
	work := func() { writeOnce(d.Device, 256) }
	judge("multipath", lostOn(d, work), lostOn(describe(d.Device), work))
	judge("nested interrupts", lostByNesting(t, "nothing"), lostByNesting(t, "link-complete[12]"))
}

// testRanges checks that exactly the written blocks of a disk of 4 TiB are reported.
func testRanges(t *testing.T) {
	d, tracker := describe(largeDisk), follow()
	defer tracker.Close()
	used := func() int { return must(strconv.Atoi(sh("awk '/VmallocUsed/ { print $2 }' /proc/meminfo"))) >> 10 }
	before := used()
	check(tracker.Follow([]server.Disk{d}))
	defer func() { check(tracker.Follow(nil)) }()
	size := used() - before
	t.Logf("the maps take %d MiB for 4 TiB", size)
	if size < 128 || size > 4*128 {
		t.Fail()
	}
	begin(tracker)
	change := func(e redoubt.Extent, request uintptr) {
		if request == 0 {
			check(write(d.Device, e.Off, e.Len))
		} else {
			ioctl(d.Device, request, &e)
		}
		want := redoubt.Extent{Off: e.Off / block * block, Len: (e.Off%block + e.Len + block - 1) / block * block}
		var got []redoubt.Extent
		tracker.Disturbed(d.Name, e, func(e redoubt.Extent) { got = append(got, e) })
		expect(t, "disturbed", got, want)
		expect(t, "changed", begin(tracker), want)
		tracker.Disturbed(d.Name, e, func(e redoubt.Extent) { t.Errorf("%v stays disturbed", e) })
	}
	change(redoubt.Extent{Len: 512}, 0)
	change(redoubt.Extent{Off: d.Size - 512, Len: 512}, 0)
	change(redoubt.Extent{Off: d.Size - 9<<30, Len: 9 << 30}, unix.BLKDISCARD)
	for i := range 90 {
		sectors := 1 + rand.Uint64N(1<<rand.N([]int{13, 13, 23}[i%3]))
		change(redoubt.Extent{Off: rand.N(d.Size/512-sectors) * 512, Len: sectors * 512}, []uintptr{0, unix.BLKZEROOUT, unix.BLKDISCARD}[i%3])
	}
	tracker.Release(1)
	start := time.Now()
	for range 100 {
		if tracker.Changed() || begin(tracker) != nil {
			t.Fatal("an idle disk has changed")
		}
		tracker.Release(1)
	}
	t.Logf("an idle Changed, Begin and Release take %v", time.Since(start)/100)

	// A loop device accepts the largest possible request.
	d = describe(newLoop("/tmp/large", 16<<30))
	check(tracker.Follow([]server.Disk{d}))
	begin(tracker)
	change(redoubt.Extent{Off: 2001 * block, Len: 13 << 30}, unix.BLKDISCARD)
}

// testInFlight keeps writes in flight with a loop device on a frozen file system.
func testInFlight(t *testing.T) {
	sh("/sbin/mke2fs -Fqt ext4 /dev/vda; mount -t ext4 /dev/vda /mnt")
	stalled, quick := newLoop("/mnt/stalled", 1<<20), newLoop("/tmp/quick", 1<<20)
	defer sh("losetup -d /dev/" + stalled + "; until umount /mnt; do sleep 0.1; done")
	sh("fsfreeze --freeze /mnt")
	done := make(chan error)
	start := func(off uint64, inFlight string) {
		go func() { done <- write(stalled, off, 512) }()
		await(func() bool { return strings.HasSuffix(sh("cat /sys/block/"+stalled+"/inflight"), inFlight) })
	}
	earlier, shared := redoubt.Extent{Len: block}, redoubt.Extent{Off: 9 * block, Len: block}
	start(earlier.Off, "1")
	d := describe(stalled, stalled, quick)
	tracker := follow(d)
	defer tracker.Close()
	start(shared.Off, "2")
	expect(t, "issued during the round", disturbed(tracker, d), shared)
	expect(t, "changed before the completion", begin(tracker))
	check(write(quick, shared.Off+512, 512))
	expect(t, "another write to the block", begin(tracker), shared)
	expect(t, "still in flight", disturbed(tracker, d), shared)
	sh("fsfreeze --unfreeze /mnt")
	check(errors.Join(<-done, <-done))
	expect(t, "completed during the round", disturbed(tracker, d), earlier, shared)
	expect(t, "changed", begin(tracker), earlier, shared)
	expect(t, "disturbed at the end", disturbed(tracker, d))
}

const scsiDebug = "cd /sys/bus/pseudo/drivers/scsi_debug; "

// testFaults checks that requests which do not simply complete are recorded, and leave nothing in flight.
func testFaults(t *testing.T) {
	scsi, plain := describe("sda"), describe(plainDisk)
	tracker := follow(scsi, plain)
	defer tracker.Close()
	settled := func(what string, d server.Disk, blocks uint64) {
		expect(t, what, begin(tracker), redoubt.Extent{Len: blocks * block})
		expect(t, what+", in flight", disturbed(tracker, d))
	}
	f := direct(plainDisk, unix.O_DSYNC)
	defer f.Close()
	must(f.WriteAt(noise(block), 0))
	settled("write with a flush", plain, 1)

	sh(`dmsetup create paths --table "0 8192 multipath 0 0 1 1 round-robin 0 1 0 /dev/vda"`)
	defer sh("dmsetup remove paths")
	for _, knownPath := range []string{plainDisk, slowDisk} {
		d := describe("dm-0", knownPath)
		check(tracker.Follow([]server.Disk{scsi, d}))
		check(write(d.Device, 0, 600*block))
		settled("dm-multipath with the known path "+knownPath, d, 600)
	}

	defer must(ebpf.EnableStats(unix.BPF_STATS_RUN_TIME)).Close()
	requeue := must(ebpf.LoadPinnedProgram(pinned("requeue0")[0], nil))
	defer requeue.Close()
	sh(scsiDebug + "echo 0x8000 >opts; echo 3 >every_nth") // the host is busy
	writeOnce(scsi.Device, 32)
	sh(scsiDebug + "echo 0 >opts; echo 0 >every_nth")
	settled("requeued writes", scsi, 32)
	if must(requeue.Stats()).RunCount == 0 {
		t.Error("no write was requeued")
	}

	sh("echo 1 >/sys/module/scsi_debug/parameters/wp")
	defer sh("echo 0 >/sys/module/scsi_debug/parameters/wp")
	if write(scsi.Device, 0, block) == nil {
		t.Error("a write-protected disk has accepted a write")
	}
	settled("failed write", scsi, 1)
}

// follower opens the tracker, changes the set of disks, and runs rounds until it is killed.
func follower() {
	fmt.Println()
	tracker := must(track.Open(pinDir))
	fmt.Println()
	for disks := []server.Disk{describe(plainDisk), describe(slowDisk)}; ; {
		check(tracker.Follow(disks[:1+rand.N(2)]))
		check(tracker.Begin(func(string, redoubt.Extent) { time.Sleep(time.Millisecond) }))
	}
}

func testKills(t *testing.T, kills int) {
	kill := func(lines int, wait func()) {
		cmd := child("/bin/tests", "follower")
		out := bufio.NewReader(must(cmd.StdoutPipe()))
		check(cmd.Start())
		for range lines {
			must(out.ReadString('\n'))
		}
		wait()
		check(cmd.Process.Kill())
		_ = cmd.Wait() // It was killed.
	}
	check(track.Remove(pinDir))
	kill(1, func() { await(func() bool { return pinned("*") != nil }) })
	d := describe(plainDisk)
	tracker := follow(d)
	session := must(tracker.Session(d.Name))
	for i := range kills {
		tracker.Release(uint64(i))
		check(tracker.Close())
		var want, got []redoubt.Extent
		for off := uint64(i) * block; off < d.Size; off += 11 * block {
			check(write(d.Device, off, block))
			want = append(want, redoubt.Extent{Off: off, Len: block})
		}
		kill(2-i%2, func() { time.Sleep(rand.N(200 * time.Millisecond)) })
		tracker = must(track.Open(pinDir))
		check(tracker.Follow([]server.Disk{d}))
		mark := tracker.Retained(func(_ string, e redoubt.Extent) { got = append(got, e) })
		expect(t, "after a kill", extents.Union(append(got, begin(tracker)...)), want...)
		if now := must(tracker.Session(d.Name)); now != session || mark != uint64(i) {
			t.Errorf("kill %d: mark %d and session %s, want %s", i, mark, now, session)
		}
	}
	check(errors.Join(tracker.Close(), track.Remove(pinDir)))
	sh("for d in $(losetup -a | cut -d: -f1); do losetup -d $d; done")
	awaitNothingLoaded()
}
