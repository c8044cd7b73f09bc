package systest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/redoubt-dr/redoubt/demo/site"
)

// installRelease returns a new folder with the programs of a released commit. The
// test may replace them there with installProgram.
func installRelease(t *testing.T, commit string) string {
	t.Helper()
	if out, err := exec.Command("git", "cat-file", "-e", commit+"^{commit}").CombinedOutput(); err != nil {
		t.Skipf("the git history here lacks the released commit %s (git fetch --unshallow): %v %s", commit, err, out)
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Logf("the build of %s will not be cached: %v", commit, err)
		cache = t.TempDir()
	}
	built, bin := filepath.Join(cache, "redoubt", "releases", commit), t.TempDir()
	if err := buildRelease(t.Context(), commit, built); err != nil {
		t.Fatalf("cannot build %s: %v", commit, err)
	}
	for _, program := range []string{"redoubt", "redoubtd"} {
		if err := installProgram(t.Context(), filepath.Join(built, program), bin); err != nil {
			t.Fatal(err)
		}
	}
	return bin
}

// buildRelease builds the programs of a commit into dir, unless dir exists. Several
// processes may call it at once: one builds while the others wait for its lock, and
// dir appears only when it is complete.
func buildRelease(ctx context.Context, commit, dir string) (err error) {
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return err
	}
	lock, err := os.OpenFile(dir+".lock", os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return fmt.Errorf("lock %s: %w", lock.Name(), err)
	}
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		return err
	}

	tmp, err := os.MkdirTemp(filepath.Dir(dir), commit+".tmp")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(tmp)) }()
	const script = `mkdir "$1/src" "$1/bin"
		git -C "$(git rev-parse --show-toplevel)" archive "$0" | tar x -C "$1/src"
		cd "$1/src"
		go build -buildvcs=false -trimpath -ldflags=-w -o "$1/bin" ./cmd/redoubt ./cmd/redoubtd`
	cmd := exec.CommandContext(ctx, "bash", "-e", "-o", "pipefail", "-c", script, commit, tmp)
	// All later runs share the result, so it must not depend on this run's flags, such as -race.
	cmd.Env = append(os.Environ(), "GOFLAGS=-mod=readonly", "GOWORK=off")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}
	return os.Rename(filepath.Join(tmp, "bin"), dir)
}

// installProgram puts a program into dir. It replaces an earlier one by renaming, so
// it never writes to a file that is running or that is linked to the cache.
func installProgram(ctx context.Context, program, dir string) error {
	path := filepath.Join(dir, filepath.Base(program))
	if os.Link(program, path+".new") != nil { // for example, on another file system
		if err := site.CopyFile(ctx, program, path+".new"); err != nil {
			return err
		}
		if err := os.Chmod(path+".new", 0o755); err != nil {
			return err
		}
	}
	return os.Rename(path+".new", path)
}
