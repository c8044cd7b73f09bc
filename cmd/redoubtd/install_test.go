package main

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// What is installed is removed again, and nothing else.
func TestUninstall(t *testing.T) {
	bin, root := t.TempDir(), t.TempDir()
	for name, mode := range map[string]os.FileMode{filepath.Join(bin, "redoubt"): 0o755, filepath.Join(bin, "redoubtd"): 0o755, filepath.Join(bin, "redoubt-vcenter"): 0o755, filepath.Join(root, "mine"): 0o600} {
		if err := os.WriteFile(name, nil, mode); err != nil {
			t.Fatal(err)
		}
	}
	files := func() (out []string) {
		err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
			if err == nil && !d.IsDir() {
				out = append(out, path)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	for _, c := range []struct {
		target string
		least  int
	}{{"install", 20}, {"uninstall", 1}} {
		if out, err := exec.Command("make", "-C", "../..", c.target, "BIN="+bin, "DESTDIR="+root).CombinedOutput(); err != nil {
			t.Fatalf("make %s: %v: %s", c.target, err, out)
		}
		if left := files(); len(left) < c.least || c.least == 1 && len(left) != 1 {
			t.Errorf("after make %s there are %q", c.target, left)
		}
		if _, err := os.Stat(filepath.Join(root, "usr/local/bin/redoubt-vcenter")); c.target == "install" && err != nil {
			t.Error(err)
		}
		units, _ := filepath.Glob("../../packaging/*.s[eo]*") // services and sockets
		for _, unit := range units {
			text, err := os.ReadFile(filepath.Join(root, "etc/systemd/system", filepath.Base(unit)))
			if c.target == "install" && (err != nil || strings.Contains(string(text), "/usr/bin/redoubt")) {
				t.Errorf("%s is not installed for /usr/local: %v", unit, err)
			}
		}
	}
}

// The commands of the README need none of the packages that the other test tiers do.
func TestDemoAsksForNoPackages(t *testing.T) {
	for target, asks := range map[string]bool{"demo": false, "test": false, "test-platform": true} {
		out, err := exec.Command("make", "-C", "../..", "--dry-run", target).CombinedOutput()
		if err != nil || strings.Contains(string(out), "deps.sh") != asks {
			t.Errorf("make %s: %v: %s", target, err, out)
		}
	}
}
