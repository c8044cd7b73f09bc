package clientcache

import (
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt/blockdev"
)

func TestNothingStaysFrozen(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("mounting needs root")
	}
	dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
	sh := func(script string) (string, error) {
		out, err := exec.Command("sh", "-ec", "PATH=$PATH:/usr/sbin; cd "+dir+"; "+script).CombinedOutput()
		return strings.TrimSpace(string(out)), err
	}
	device, err := sh("mkdir fs; mke2fs -q -t ext4 image 8M >/dev/null; mount -o loop image fs; findmnt -no SOURCE fs")
	if err != nil {
		t.Fatal(err, device)
	}
	t.Cleanup(func() { _, _ = sh("fsfreeze -u fs || true; umount fs") })
	frozen := func() bool { _, err := sh("fsfreeze -f fs; fsfreeze -u fs"); return err != nil }
	flush := func(f *Flusher) (thaw func()) {
		t.Helper()
		thaw, unflushed := f.Flush(t.Context(), []blockdev.Users{{BlockDevices: []string{device}}})
		if unflushed != nil || !frozen() {
			t.Fatalf("the file system is not frozen; unflushed: %q", unflushed)
		}
		return thaw
	}
	thawed := func(after string) {
		t.Helper()
		for notes := []string{""}; notes != nil; time.Sleep(10 * time.Millisecond) {
			notes, _ = filepath.Glob(dir + "/frozen-*")
		}
		if frozen() {
			t.Fatalf("the file system is still frozen after %s", after)
		}
	}

	f := Open(dir, log)
	flush(f)()
	thawed("its thaw")

	thaw := flush(f)
	_, _ = sh("umount -l fs")
	thaw()
	if out, err := sh("mount -o loop image fs"); err != nil {
		t.Fatal(err, out)
	}
	device, _ = sh("findmnt -no SOURCE fs")
	thawed("a lazy unmount")

	thaw = flush(f)
	_, _ = sh("pkill -KILL -P $PPID -f '^sh -c PATH.*[r]ead -r'")
	thaw()
	Open(dir, log).Close()
	thawed("the daemon and its children were killed")

	flush(f)
	f.Close()
	thawed("Close")
}
