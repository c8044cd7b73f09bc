// Package released builds the tests of a released commit. An upgrade test uses them to have the release
// store what its programs store only on a real server.
package released

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// BuildTests compiles the tests that the package in the working directory had at a commit. The further
// files are added to that package, so they are written against the release's code. It returns the
// test binary, which is in the root of the release's source tree.
func BuildTests(t *testing.T, commit string, further ...string) string {
	t.Helper()
	if out, err := exec.Command("git", "cat-file", "-e", commit+"^{commit}").CombinedOutput(); err != nil {
		t.Skipf("the git history here lacks the released commit %s (git fetch --unshallow): %v %s", commit, err, out)
	}
	const script = `package=./$(git rev-parse --show-prefix) tree=$1
		shift
		git -C "$(git rev-parse --show-toplevel)" archive "$0" | tar x -C "$tree"
		for file; do cp "$file" "$tree/$package"; done
		cd "$tree"
		go test -c -vet=off -trimpath -ldflags=-w -o released.test "$package"`
	tree := t.TempDir()
	build := exec.Command("bash", append([]string{"-e", "-o", "pipefail", "-c", script, commit, tree}, further...)...)
	build.Env = append(os.Environ(), "GOFLAGS=-mod=readonly", "GOWORK=off")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("cannot build %s: %v\n%s", commit, err, out)
	}
	return filepath.Join(tree, "released.test")
}
