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

func TestSightingOfAMountedDevice(t *testing.T) {
	dir := t.TempDir()
	run := func(script string) string {
		out, err := exec.Command("sh", "-ec", script, dir).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v: %s", script, err, out)
		}
		return strings.TrimSpace(string(out))
	}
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
