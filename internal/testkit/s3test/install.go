package s3test

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

// program returns the path of a program. Unless it is on PATH, the first test that needs it installs
// its package from conda-forge (Debian packages neither server).
func program(t testing.TB, name, pkg, version string) string {
	t.Helper()
	if path, err := exec.LookPath(name); err == nil {
		return path
	}
	cache, err := os.UserCacheDir()
	must(t, err)
	prefix := filepath.Join(cache, "redoubt", pkg+"-"+version)
	must(t, os.MkdirAll(filepath.Dir(prefix), 0o755))
	lock, err := os.Create(prefix + ".lock")
	must(t, err)
	defer func() { must(t, lock.Close()) }()
	must(t, syscall.Flock(int(lock.Fd()), syscall.LOCK_EX))

	path, complete := filepath.Join(prefix, "bin", name), filepath.Join(prefix, "complete")
	if _, err := os.Stat(complete); err == nil {
		return path
	}
	if _, err := exec.LookPath("micromamba"); err != nil {
		t.Skipf("this test needs %s on PATH, or micromamba to install %s %s from conda-forge", name, pkg, version)
	}
	must(t, os.RemoveAll(prefix))
	out, err := exec.Command("micromamba", "create", "--yes", "--quiet", "--prefix", prefix,
		"--override-channels", "--channel", "conda-forge", pkg+"="+version).CombinedOutput()
	if err != nil {
		t.Fatalf("cannot install %s with micromamba: %v\n%s", pkg, err, out)
	}
	must(t, os.WriteFile(complete, nil, 0o644))
	return path
}
