package s3test

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

const version = "4.18"

// program returns the path of SeaweedFS. The first test that needs it installs it from
// conda-forge, because Debian has no package.
func program(t testing.TB) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	must(t, err)
	prefix := filepath.Join(cache, "redoubt", "seaweedfs-"+version)
	must(t, os.MkdirAll(filepath.Dir(prefix), 0o755))
	lock, err := os.Create(prefix + ".lock")
	must(t, err)
	defer func() { must(t, lock.Close()) }()
	must(t, syscall.Flock(int(lock.Fd()), syscall.LOCK_EX))

	weed, complete := filepath.Join(prefix, "bin", "weed"), filepath.Join(prefix, "complete")
	if _, err := os.Stat(complete); err == nil {
		return weed
	}
	if _, err := exec.LookPath("micromamba"); err != nil {
		t.Skipf("this test needs SeaweedFS %s: install micromamba, and the test will fetch it from conda-forge", version)
	}
	must(t, os.RemoveAll(prefix))
	out, err := exec.Command("micromamba", "create", "--yes", "--quiet", "--prefix", prefix,
		"--override-channels", "--channel", "conda-forge", "seaweedfs="+version).CombinedOutput()
	if err != nil {
		t.Fatalf("cannot install SeaweedFS with micromamba: %v\n%s", err, out)
	}
	must(t, os.WriteFile(complete, nil, 0o644))
	return weed
}
