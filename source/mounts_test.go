package source

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
)

// No group begins below a mount point that has no file system yet.
func TestMountOfFstabIsMissed(t *testing.T) {
	b := newLossBed(t)
	b.cfg.Fstab = filepath.Join(t.TempDir(), "fstab")
	b.must(os.WriteFile(b.cfg.Fstab, []byte("# data\nUUID=1 "+filepath.Dir(b.cfg.DataDir)+" ext4 nofail 0 2\n"), 0o600))
	b.refused(redoubt.ErrNotFound, b.cfg.Fstab)
	if err := b.cfg.Check(b.cfg.Groups[0]); err == nil {
		t.Error("the check finds nothing")
	}
	b.goOn(b.refused(redoubt.ErrNotFound, "which is not mounted"))
	b.live(b.write('a'))
	b.live(b.holds('a'))
}

func TestMissingMount(t *testing.T) {
	const fstab = `# /etc/fstab
UUID=0 / ext4 defaults 0 1
UUID=1 none swap sw 0 0
UUID=2 /srv/my\040data xfs nofail 0 2
/dev/vg/fast	/srv/fast/ ext4	noauto
UUID=3 /home btrfs subvol=@home
UUID=4 /data ext4`
	// As systemd shows it to a service: /srv/fast and /data are folders, mounted on themselves.
	const mounts = `30 1 8:1 / / rw - ext4 /dev/sda1 rw
31 30 8:2 / /srv/my\040data rw - xfs /dev/sdb rw
32 30 8:1 /srv/fast /srv/fast rw - ext4 /dev/sda1 rw
33 30 0:40 /@home /home rw - btrfs /dev/sdc rw
34 30 8:1 /data /data ro - ext4 /dev/sda1 rw
35 34 8:9 / /data rw - ext4 /dev/sdd rw
`
	for path, want := range map[string]string{
		"/var/lib/redoubt": "", "/srv/my data/redoubt": "", "/home/x": "", "/srv/fast/redoubt": "/srv/fast", "/srv/fast": "/srv/fast", "/srv/faster": "", "/data/redoubt": "",
	} {
		if got := missingMount(fstab, sysfs.ParseMounts(mounts), path); got != want {
			t.Errorf("%s: %q, want %q", path, got, want)
		}
	}
}
