package reboot

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
	"github.com/redoubt-dr/redoubt/internal/server"
)

const (
	imageSize        = 320 << 20 // XFS needs 300 MiB
	unmountIfMounted = "umount -q $DIR || true; "
)

// bed is a real file system on a loop device, which stands for a protected disk.
type bed struct {
	*testing.T
	image, dir   string
	device, disk string // two loop devices, as a volume and its disk are two devices
}

func newBed(t *testing.T, mkfs string) *bed {
	if os.Getuid() != 0 {
		t.Skip("needs root")
	}
	b := &bed{T: t, image: filepath.Join(t.TempDir(), "image"), dir: t.TempDir()}
	b.sh("truncate -s 320M $IMAGE")
	b.device = filepath.Base(b.sh("losetup --find --show $IMAGE"))
	b.disk = filepath.Base(b.sh("losetup --find --show $IMAGE"))
	t.Cleanup(func() { b.sh(unmountIfMounted + "losetup -d $DEV /dev/" + b.disk) })
	b.sh(mkfs + " $DEV; mount $DEV $DIR; seq 99999 >$DIR/file; umount $DIR")
	return b
}

func (b *bed) must(err error) {
	if b.Helper(); err != nil {
		b.Fatal(err)
	}
}

func (b *bed) sh(script string) string {
	b.Helper()
	cmd := exec.Command("sh", "-c", "set -e; "+script)
	cmd.Env = append(os.Environ(), "IMAGE="+b.image, "DEV=/dev/"+b.device, "DIR="+b.dir)
	out, err := cmd.CombinedOutput()
	if err != nil {
		b.Fatalf("%s: %v\n%s", script, err, out)
	}
	return strings.TrimSpace(string(out))
}

func (b *bed) storage() storage {
	mounts, err := sysfs.Mounts()
	b.must(err)
	return storage{disks: []server.Disk{{Name: "sda", Device: b.disk, Size: imageSize}}, mounts: mounts,
		place: func(device string, e redoubt.Extent, found func(string, redoubt.Extent) bool) bool {
			return device == b.device && found(b.disk, e)
		}}
}

// content is the blocks of a sparse file that may not be zero, by offset.
type content map[uint64][]byte

func (b *bed) contentOf(path string) content {
	f, err := os.Open(path)
	b.must(err)
	defer f.Close()
	c := content{}
	for end := int64(0); ; {
		start, err := f.Seek(end, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			return c
		}
		b.must(err)
		end, err = f.Seek(start, unix.SEEK_HOLE)
		b.must(err)
		start, end = start&^(server.BlockSize-1), (end+server.BlockSize-1)&^(server.BlockSize-1)
		data := make([]byte, end-start)
		_, err = f.ReadAt(data, start)
		b.must(err)
		for off := 0; off < len(data); off += server.BlockSize {
			c[uint64(start)+uint64(off)] = data[off:][:server.BlockSize]
		}
	}
}

var zeroSector [redoubt.SectorSize]byte

func (c content) sector(off uint64) []byte {
	if block, ok := c[off&^(server.BlockSize-1)]; ok {
		return block[off%server.BlockSize:][:redoubt.SectorSize]
	}
	return zeroSector[:]
}

// reboot runs the scripts between the steps. It reports whether the volume must be compared, and fails
// if a block has changed since the evidence was taken, but would not be replicated.
func (b *bed) reboot(mount, shutDown, whileOff string) (compared bool) {
	b.Helper()
	b.sh("mount " + mount + " $DEV $DIR; date >$DIR/log; sync -f $DIR")
	return b.rebootMounted("date >>$DIR/log; "+shutDown, whileOff)
}

// rebootMounted is reboot for a file system that is mounted already.
func (b *bed) rebootMounted(shutDown, whileOff string) (compared bool) {
	b.Helper()
	r := record{Volumes: b.storage().fileSystems(b.device), State: stateOfCopy(b.storage().disks)}
	b.sh(shutDown)
	r.Volumes = b.storage().takeEvidence(r.Volumes)
	before := b.contentOf(b.image)
	b.sh(unmountIfMounted + whileOff)
	return b.checkBoot(r, before, whileOff)
}

// checkBoot is the second half of reboot. before is the disk as it was when the evidence was taken.
func (b *bed) checkBoot(r record, before content, whileOff string) (compared bool) {
	b.Helper()
	b.storage().checkVolumes(&r)
	after := b.contentOf(b.image)
	b.sh(unmountIfMounted)
	d := r.State.Backlog.Disks["sda"]
	covered := slices.Concat(d.Changed, d.Unknown)
	for _, block := range slices.AppendSeq(slices.Collect(maps.Keys(before)), maps.Keys(after)) {
		for off := block; off < block+server.BlockSize; off += redoubt.SectorSize {
			covers := func(e redoubt.Extent) bool { return e.Off <= off && off < e.End() }
			if !bytes.Equal(before.sector(off), after.sector(off)) && !slices.ContainsFunc(covered, covers) {
				b.Fatalf("after %q, the sector at offset %d has changed, but would be neither sent nor compared", whileOff, off)
			}
		}
	}
	return len(d.Unknown) > 0
}

func TestEvidenceOfRealFileSystems(t *testing.T) {
	const (
		unmount   = "umount $DIR"
		remount   = "mount -o remount,ro $DIR"
		mountRoot = "mount -o ro $DEV $DIR"
		edit      = "sleep 1; mount $DEV $DIR; echo edited | dd of=$DIR/file conv=notrunc,fsync; "
		powerCut  = "xfs_io -x -c shutdown $DIR; " // it works on ext4 too
	)
	for _, fs := range []struct{ name, mkfs, options, repair string }{
		{"ext4", "mkfs.ext4 -q -E lazy_itable_init=0", "", "e2fsck -fyD"},
		{"XFS", "mkfs.xfs -q", "", "xfs_repair"},
		{"striped XFS", "mkfs.xfs -q -s size=4096 -l su=64k", "-o logbsize=256k", "xfs_repair"},
	} {
		t.Run(fs.name, func(t *testing.T) {
			b := newBed(t, fs.mkfs)
			for i, c := range []struct {
				shutDown, whileOff string
				compared           bool
			}{
				{unmount, "", false},
				{remount, "sleep 1; fsck -a $DEV; " + mountRoot, false},
				{unmount, edit + unmount, true},
				{remount, edit + unmount + "; " + mountRoot, true},
				{remount, "sleep 1; " + fs.repair + " $DEV; " + mountRoot, true},
				{unmount, edit + powerCut + unmount, true},
				{remount, "sleep 1; mount $DEV $DIR", true},
				{"", "", true},
			} {
				if fs.name == "striped XFS" && i > 3 {
					break
				}
				if got := b.reboot(fs.options, c.shutDown, c.whileOff); got != c.compared {
					t.Errorf("%q, then %q: compared is %t", c.shutDown, c.whileOff, got)
				}
			}
		})
	}
}

// Data can be overwritten without a change of the evidence.
func TestAWritableFileSystemGivesNoEvidence(t *testing.T) {
	b := newBed(t, "mkfs.ext4 -q")
	b.sh("mount $DEV $DIR")
	if s := b.storage(); s.takeEvidence(s.fileSystems(b.device)) != nil {
		t.Error("there is evidence")
	}
}

// The head of the log leaves the window during the shutdown, and later wraps around during a boot.
func TestEvidenceOfABusyXFS(t *testing.T) {
	b := newBed(t, "mkfs.xfs -q -l su=256k")
	const fill = "for i in $(seq 24); do touch $DIR/$i; sync $DIR/$i; done; "
	if !b.reboot("", fill+"umount $DIR", "") {
		t.Error("the window has lost the head, but counts as evidence")
	}
	b.sh("mount $DEV $DIR")
	for s := b.storage(); s.headOf(b.device).Block*logBlock < 62<<20-256<<10; {
		b.sh("touch $DIR/file; sync $DIR/file")
	}
	b.sh("umount $DIR")
	if b.reboot("", "mount -o remount,ro $DIR", "mount -o ro $DEV $DIR; umount $DIR; mount -o ro $DEV $DIR") {
		t.Error("read-only mounts count as a change")
	}
}

func TestFileIsWrittenBeneathItsFileSystem(t *testing.T) {
	for mkfs, check := range map[string]string{"mkfs.ext4 -q": "e2fsck -fn", "mkfs.xfs -q": "xfs_repair -n"} {
		b := newBed(t, mkfs)
		path, r := filepath.Join(b.dir, File), record{State: stateOfCopy(b.storage().disks)}
		for off := uint64(0); off < 1000<<13; off += 1 << 13 {
			r.State.AddChanged("sda", redoubt.Extent{Off: off, Len: 1 << 12})
		}
		b.sh("mount $DEV $DIR")
		b.must(createFile(path))
		if _, err := readFile(path); err == nil || b.storage().save(r, path) == nil {
			t.Fatal("the placeholder was accepted, or a writable file system was written")
		}
		b.sh("mount -o remount,ro $DIR")
		_, ranges, err := blocksOf(path)
		b.must(err)
		if ranges[0].Off -= server.BlockSize; overwrite(b.disk, ranges, []byte("x")) == nil {
			t.Fatal("a block of another file was written")
		}
		b.must(b.storage().save(r, path))
		b.sh("umount $DIR; " + check + " $DEV; mount -o ro $DEV $DIR; seq 99999 | cmp - $DIR/file")
		saved, err := readFile(path)
		b.must(err)
		if len(saved.State.Backlog.Disks["sda"].Changed) != 1000 || len(saved.Volatile) == 0 {
			t.Errorf("the file has %+v", saved)
		}
	}
}
