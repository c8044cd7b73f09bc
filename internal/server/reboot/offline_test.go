package reboot

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/server"
)

const (
	// The file db is preallocated, and not in the first group of XFS.
	createFiles = "mount $DEV $DIR; mkdir $DIR/a $DIR/b; fallocate -x -l 1M $DIR/b/db; seq 9999 | dd of=$DIR/b/db conv=notrunc; umount $DIR; "
	rewrite     = "echo new | dd of=$DIR/b/db conv=notrunc,fsync; "
	mountIt     = "mount $DEV $DIR; "
	saveCopy    = "cp --sparse=always $IMAGE $IMAGE.copy; "
	frozenCopy  = "fsfreeze -f $DIR; cp --sparse=always $IMAGE $IMAGE.copy || rm -f $IMAGE.copy; fsfreeze -u $DIR; "
	restoreCopy = "cp --sparse=always $IMAGE.copy $IMAGE; blockdev --flushbufs $DEV; "
	readOnlyUse = "mount -o ro $DEV $DIR; cat $DIR/file >/dev/null; umount $DIR; "
)

// offlineChange is something that is done to a file system while its server is off.
type offlineChange struct {
	name string
	// before ends with the file system mounted, just before the shutdown. The default only mounts it.
	before, whileOff string
	// ordinary says that the file system must not be compared, and noticed that it must be.
	ordinary, noticed bool
}

var changesToBoth = []offlineChange{
	{name: "nothing", before: mountIt + rewrite, ordinary: true},
	{name: "read-only mount", whileOff: readOnlyUse},
	{name: "mount", whileOff: mountIt + "umount $DIR; "},
	{name: "edit", whileOff: mountIt + rewrite + "umount $DIR; "},
	{name: "frozen copy", before: mountIt + frozenCopy + rewrite, whileOff: restoreCopy},
	{name: "clean copy", before: saveCopy + mountIt + rewrite, whileOff: restoreCopy},
}

// tryChanges makes each change to a data volume, and to one that the initramfs checks and mounts. checkBoot
// judges by the content of the disk.
func tryChanges(t *testing.T, mkfs, fsck string, changes []offlineChange) {
	b := newBed(t, mkfs)
	b.sh(createFiles + "cp --sparse=always $IMAGE $IMAGE.new")
	for _, c := range changes {
		for _, role := range []struct{ name, shutDown, boot string }{
			{"data", "umount $DIR", ""},
			{"usr", "mount -o remount,ro $DIR", fsck + "mount -o ro $DEV $DIR"},
		} {
			t.Run(c.name+"/"+role.name, func(t *testing.T) {
				b := *b
				b.T = t
				b.sh(unmountIfMounted + "cp --sparse=always $IMAGE.new $IMAGE; blockdev --flushbufs $DEV; " + cmp.Or(c.before, mountIt))
				compared := b.rebootMounted(role.shutDown, c.whileOff+role.boot)
				if compared && c.ordinary || !compared && c.noticed {
					t.Errorf("compared is %t", compared)
				}
			})
		}
	}
}

func TestOfflineChangesToExt4(t *testing.T) {
	const (
		mkfs   = "mkfs.ext4 -q -E lazy_itable_init=0 "
		fsck   = "E2FSCK_TIME=$(($(date +%s) + 9)) e2fsck -p $DEV || [ $? = 1 ]; " // as if the reboot took nine seconds
		repair = "e2fsck -fyD $DEV || [ $? = 1 ]; "
	)
	tryChanges(t, mkfs+"-b 4096 -g 8192", fsck, append([]offlineChange{
		{name: "check", whileOff: "e2fsck -fn $DEV; " + fsck},
		{name: "repair", whileOff: repair},
		{name: "repeated repair", before: repair + mountIt + rewrite, whileOff: repair, noticed: true},
		{name: "resize", whileOff: "resize2fs -f $DEV 200M; "},
		{name: "label", whileOff: "e2label $DEV new; "},
		{name: "label and back", whileOff: "e2label $DEV new; e2label $DEV ''; "},
		{name: "UUID", whileOff: repair + "tune2fs -f -U random $DEV; "},
		{name: "mount count", whileOff: "tune2fs -c 30 $DEV; "},
		{name: "debugfs", whileOff: "debugfs -w -R 'rm /file' $DEV; "},
	}, changesToBoth...))
	if !newBed(t, mkfs).reboot("", "umount $DIR", "debugfs -w -R 'ssv kbytes_written 7' $DEV") {
		t.Error("the count of written bytes is ignored, although the initramfs has not checked the file system")
	}
	for _, layout := range []string{"-b 1024 -O meta_bg,^resize_inode", "-O sparse_super2", "-O ^has_journal", "-O ^extent,^64bit"} {
		t.Run(layout, func(t *testing.T) {
			tryChanges(t, mkfs+layout, fsck, []offlineChange{changesToBoth[0], changesToBoth[4]})
		})
	}
}

func TestOfflineChangesToXFS(t *testing.T) {
	const repair = "xfs_repair $DEV; "
	changes := append([]offlineChange{
		{name: "check", whileOff: "xfs_repair -n $DEV; "},
		{name: "repair", whileOff: repair},
		{name: "repeated repair", before: repair + mountIt + "seq 9999 >$DIR/b/new; ", whileOff: repair},
		{name: "repeated repair without allocation", before: repair + mountIt + "echo new | dd of=$DIR/b/db bs=4k seek=99 conv=notrunc,fsync; ", whileOff: repair},
		{name: "repair without the log", whileOff: "xfs_repair -L $DEV; "},
		{name: "resize", whileOff: mountIt + "xfs_growfs $DIR; umount $DIR; "},
		{name: "label", whileOff: "xfs_admin -L new $DEV; "},
		{name: "UUID", whileOff: "xfs_admin -U generate $DEV; "},
	}, changesToBoth...)
	tryChanges(t, "mkfs.xfs -q -d size=300m -m rmapbt=1", "", changes)
}

// Each mount of a restored copy moves the head of its log, until that is where it was at the shutdown.
func TestMountsDoNotHideARestoredXFS(t *testing.T) {
	b := newBed(t, "mkfs.xfs -q -l su=32k") // all records have the same size
	b.sh(createFiles + mountIt + frozenCopy + rewrite)
	r := record{Volumes: b.storage().fileSystems(b.device), State: stateOfCopy(b.storage().disks)}
	b.sh("mount -o remount,ro $DIR")
	r.Volumes = b.storage().takeEvidence(r.Volumes)
	before := b.contentOf(b.image)
	b.sh("umount $DIR; " + restoreCopy)
	for range 8 {
		b.sh(mountIt + "mount -o remount,ro $DIR")
		r.State = stateOfCopy(b.storage().disks)
		b.checkBoot(r, before, "a restore and some mounts")
	}
}

func TestOnlyAVolumeWithManyGroupsMissesTheDeadline(t *testing.T) {
	b := newBed(t, "mkfs.ext4 -q -b 4096")
	s := b.storage()
	few := s.fileSystems(b.device)[0]
	many := few
	many.Name, many.Evidence.Where = "many", slices.Repeat(few.Evidence.Where, parallelReads)
	s.deadline = time.Unix(1, 0)
	r := record{Volumes: s.takeEvidence([]volume{many, few}), State: stateOfCopy(s.disks)}
	if changed := b.storage().checkVolumes(&r); !slices.Equal(changed, []string{"many"}) || r.Volumes[0].Name != few.Name {
		t.Errorf("%v must be compared, and %s was read first", changed, r.Volumes[0].Name)
	}
}

// dm-crypt changes 16 bytes of ciphertext for each field that fsck writes.
func TestEvidenceOfAnEncryptedSuperblock(t *testing.T) {
	s := storage{place: func(string, redoubt.Extent, func(string, redoubt.Extent) bool) bool { return false }}
	want := []redoubt.Extent{{Off: 0x400, Len: 0x30}, {Off: 0x440, Len: 0x130}, {Off: 0x580, Len: 0x270}}
	if got := s.keptByFsck("dm-0", make(ext4Super, ext4Superblock.Len)); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

var largeSize = flag.Uint64("evidence.tib", 2, "size of the larger file systems in TestCostOfEvidence; above 15, TMPDIR must be on XFS")

// The evidence of a large file system takes few reads, and little room in File.
func TestCostOfEvidence(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root")
	}
	const ext4 = "mkfs.ext4 -q -T largefile4 -E nodiscard,lazy_itable_init=1,lazy_journal_init=1"
	for _, c := range []struct {
		name, mkfs             string
		readsPerTiB, kibPerTiB uint64
	}{
		{"ext4", ext4, 0, 512},
		{"meta_bg", ext4 + " -O meta_bg,^resize_inode", 128, 512},
		{"XFS", "mkfs.xfs -q -K -l size=64m", 3, 24},
	} {
		for _, tib := range []uint64{1, *largeSize} {
			t.Run(fmt.Sprint(c.name, "/", tib), func(t *testing.T) {
				b := &bed{T: t, image: filepath.Join(t.TempDir(), "image")}
				b.sh(fmt.Sprintf("truncate -s %dT $IMAGE; %s $IMAGE", tib, c.mkfs))
				b.device = filepath.Base(b.sh("losetup --find --show $IMAGE"))
				b.disk = b.device
				defer b.sh("losetup -d $DEV")
				s, began := b.storage(), time.Now()
				v := s.takeEvidence(s.fileSystems(b.device))[0]
				shutDown := time.Now()
				if _, ok := s.check(v); !ok || v.Log == nil && v.Superblock.Sum == "" {
					t.Fatal("the evidence does not match, or lacks the journal")
				}
				t.Logf("%s at the shutdown, %s at the boot", shutDown.Sub(began), time.Since(shutDown))
				pieces, size := slices.Concat(v.Evidence.Where, v.Superblock.Where), uint64(0)
				for _, p := range pieces {
					size += max(p.Len, server.BlockSize)
				}
				text, err := recordFormat.Encode(v)
				b.must(err)
				t.Logf("%d reads of %d KiB apart from XFS's log, and %d bytes in the file", len(pieces), size>>10, len(text))
				if uint64(len(pieces)) > 40+c.readsPerTiB*tib || size>>10 > 160+c.kibPerTiB*tib || len(text) > fileSize/16 {
					t.Error("the evidence is too large")
				}
			})
		}
	}
}

// A guest's disk on a logical volume can have any superblock.
func FuzzExt4Superblock(f *testing.F) {
	f.Add([]byte("\x00\x00\x00\x00\x00\x00\x10\x00" + string(make([]byte, 0x18)) + "\x00\x20"))
	f.Fuzz(func(t *testing.T, p []byte) {
		headers := ext4Super(append(p, make([]byte, ext4Superblock.Len)...)).groupHeaders()
		for _, e := range headers {
			if len(headers) > 2*maxGroups || e.Len > maxDescriptors || e == (redoubt.Extent{}) {
				t.Fatalf("there are %d headers, one at %v", len(headers), e)
			}
		}
	})
}
