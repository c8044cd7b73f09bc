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
