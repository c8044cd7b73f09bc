package reboot

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/testkit/released"
)

// The released version saves the evidence of a real file system at a shutdown, and this one checks it at the boot.
func TestUpgradeFifthReleaseKeepsEvidence(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root")
	}
	program := released.BuildTests(t, "7c408ce0", "testdata/released-0.5.0/shutdown_test.go")
	for name, mkfs := range map[string]string{"ext4": "mkfs.ext4 -q -E lazy_itable_init=0", "XFS": "mkfs.xfs -q"} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t, mkfs)
			b.sh("DISK=" + b.disk + " " + program + " -test.run '^TestShutDown$'")
			before := b.contentOf(b.image + ".before")
			boot := func(change func(*record)) (compared bool) {
				b.sh("mount -o ro $DEV $DIR")
				r, err := readFile(filepath.Join(b.dir, File))
				b.must(err)
				if len(r.Volumes) != 1 || r.Volumes[0].Evidence.Sum == "" || (r.Volumes[0].Log != nil) != (name == "XFS") {
					t.Fatalf("the file lacks the evidence: %+v", r.Volumes)
				}
				if d := r.State.Backlog.Disks["sda"]; !slices.Equal(d.Changed, []redoubt.Extent{{Off: 300 << 20, Len: 8192}}) {
					t.Fatalf("the file has the backlog %+v", d)
				}
				change(&r)
				return b.checkBoot(r, before, "the upgrade")
			}
			asRoot := func(*record) {}
			if boot(asRoot) {
				t.Error("the unchanged file system is compared")
			}
			if !boot(func(r *record) { r.Volatile = nil }) {
				t.Error("the release's evidence is trusted for a file system that does not hold the file")
			}
			b.sh(map[string]string{"ext4": "tune2fs -c 30 $DEV", "XFS": "xfs_admin -L new $DEV"}[name])
			boot(asRoot)                                                                                    // the release's evidence lacks the other superblocks
			b.sh("sleep 1; mount $DEV $DIR; echo edited | dd of=$DIR/file conv=notrunc,fsync; umount $DIR") // ext4 counts seconds
			if !boot(asRoot) {
				t.Error("the edited file system is not compared")
			}
		})
	}
}
