package storage

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestSightings(t *testing.T) {
	path := filepath.Join(t.TempDir(), "image")
	writeAndObserve := func() Sighting {
		if err := os.WriteFile(path, make([]byte, 4096), 0o600); err != nil {
			t.Fatal(err)
		}
		s, err := Observe(path)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	t.Cleanup(func() { _ = exec.Command("sh", "-c", `losetup -n -O NAME -j "$0" | xargs -r losetup -d`, path).Run() })
	for _, c := range []struct{ script, want string }{
		{`echo x >>"$0"`, "was written to"},
		{`cat "$0"; chmod 640 "$0"; : >>"$0"`, ""},
		{`mv "$0" "$0.old"`, "replaced"},
		{`losetup --read-only -f "$0"`, ""},
		{`losetup -f "$0"`, "was attached to /dev/loop"},
	} {
		before := writeAndObserve()
		if out, err := exec.CommandContext(t.Context(), "sh", "-c", c.script, path).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", c.script, err, out)
		}
		if got := writeAndObserve().Interference(before, os.Getpid()); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", c.script, got, c.want)
		}
	}
}

// newShell returns a function that runs scripts in which $0 is a temporary directory.
func newShell(t *testing.T) func(script string) string {
	dir := t.TempDir()
	return func(script string) string {
		out, err := exec.Command("sh", "-ec", script, dir).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v: %s", script, err, out)
		}
		return strings.TrimSpace(string(out))
	}
}

func TestSightingsOfADevice(t *testing.T) {
	run := newShell(t)
	device := run(`truncate -s 8M "$0/image"; losetup --partscan --find --show "$0/image"`)
	defer run("losetup -d " + device)
	node := run(`addpart ` + device + ` 1 2048 2048; cd /sys/block/` + filepath.Base(device) + `
		mknod "$0/whole" b $(tr : ' ' <dev); mknod "$0/part" b $(cat loop*p1/dev | tr : ' '); cp -a "$0/whole" "$0/unwatched"; echo "$0/whole"`)
	const write = "dd if=/dev/urandom bs=4k count=1 conv=fsync "
	for _, c := range []struct {
		script, want string
		writer       int
	}{
		{write + `of="$0/part"`, "written to through " + device + "p1", 1},
		{write + `of="$0/unwatched" seek=300`, "", 1}, // as QEMU does in its own mount namespace
		{write + "of=" + device, "written to by process", 1},
		{"blkdiscard -f " + device, "opened for writing", 1},
		{`blkdiscard -f "$0/unwatched"`, "was modified", NoWriter},
		{`cksum "$0/part" "$0/whole"; sync "$0/whole"`, "", NoWriter},
	} {
		before, errBefore := Observe(node)
		run(c.script)
		now, err := Observe(node)
		if got := now.Intrusion(before, c.writer); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: got %q, want %q (%v, %v)", c.script, got, c.want, errBefore, err)
		}
	}
}

func TestSightingOfAMountedDevice(t *testing.T) {
	run := newShell(t)
	device := run(`truncate -s 8M "$0/image"; mkfs.ext4 -q "$0/image"; losetup --find --show "$0/image"`)
	defer run("losetup -d " + device)
	before, err := Observe(device)
	if what := before.Interference(before, 0); err != nil || what != "" {
		t.Fatal(what, err)
	}
	// Other tests must not inherit the mount, so it gets a namespace of its own.
	holder := run(`unshare --mount sh -ec 'mount ` + device + ` "$0"; sleep 60 >/dev/null 2>&1 & echo $!' "$0"`)
	defer run("kill " + holder)
	now, err := Observe(device)
	if what := now.Interference(before, 0); !strings.Contains(what, "was mounted") {
		t.Errorf("got %q, %v", what, err)
	}
}
