package reboot

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/testkit/released"
)

// The released version saves the evidence of a real file system at a shutdown, and this one reads it at the boot.
// It keeps the backlog, but compares the file system, because that evidence misses a restore or a repair.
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
			boot := func() (compared bool) {
				b.sh("mount -o ro $DEV $DIR")
				r, err := readFile(filepath.Join(b.dir, File))
				b.must(err)
				if len(r.Volumes) != 1 || r.Volumes[0].Evidence.Sum == "" || (r.Volumes[0].Log != nil) != (name == "XFS") {
					t.Fatalf("the file lacks the evidence: %+v", r.Volumes)
				}
				if d := r.State.Backlog.Disks["sda"]; !slices.Equal(d.Changed, []redoubt.Extent{{Off: 300 << 20, Len: 8192}}) {
					t.Fatalf("the file has the backlog %+v", d)
				}
				return b.checkBoot(r, before, "the upgrade")
			}
			if !boot() {
				t.Error("the release's evidence is trusted")
			}
		})
	}
}
