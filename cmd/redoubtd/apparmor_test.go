package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

func TestAllowQEMUKeepsTheAdministratorsRules(t *testing.T) {
	if _, err := exec.LookPath("semodule"); err == nil {
		t.Skip("not applicable: the script would change this host's SELinux policy")
	}
	dir := t.TempDir()
	own := filepath.Join(dir, "local/abstractions/libvirt-qemu")
	for _, path := range []string{own, filepath.Join(dir, "abstractions/libvirt-qemu")} {
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte("# no line end"), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	const with = "# no line end\ninclude if exists <abstractions/libvirt-qemu.d/redoubt>\n"
	for _, step := range []struct{ arg, want string }{{"", with}, {"", with}, {"--undo", "# no line end\n"}} {
		out, err := exec.Command("env", "APPARMOR_DIR="+dir, "../../packaging/libvirt/allow-qemu", step.arg).CombinedOutput()
		got, _ := os.ReadFile(own)
		_, missing := os.Stat(filepath.Join(dir, "abstractions/libvirt-qemu.d/redoubt"))
		if err != nil || string(got) != step.want || (missing == nil) != (step.want == with) {
			t.Fatalf("allow-qemu %s: %v %s; the overrides: %q; the rules: %v", step.arg, err, out, got, missing)
		}
	}
}
