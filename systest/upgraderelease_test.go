package systest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/systest/once"
)

const releasesFile = "../scripts/releases.txt"

// A release is a line of releasesFile.
type release struct{ version, commit string }

// readReleases returns the releases, oldest first.
func readReleases(t *testing.T) (releases []release) {
	t.Helper()
	text, err := os.ReadFile(releasesFile)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		if len(fields) != 2 {
			t.Fatalf("%s has the line %q, want a version and a commit", releasesFile, line)
		}
		releases = append(releases, release{fields[0], fields[1]})
	}
	return releases
}

// lastRelease returns the only released version whose daemons can run beside this version's.
func lastRelease(t *testing.T) string {
	t.Helper()
	releases := readReleases(t)
	return releases[len(releases)-1].version
}

// releasedBefore reports whether version a is older than version b.
func releasedBefore(t *testing.T, a, b string) bool {
	t.Helper()
	releases := readReleases(t)
	index := func(version string) int {
		return slices.IndexFunc(releases, func(r release) bool { return r.version == version })
	}
	return index(a) < index(b)
}

// installRelease returns a new folder with the programs of a released version. The
// test may replace them there with installProgram.
func installRelease(t *testing.T, version string) string {
	t.Helper()
	releases := readReleases(t)
	i := slices.IndexFunc(releases, func(r release) bool { return r.version == version })
	if i < 0 {
		t.Fatalf("%s does not list version %s", releasesFile, version)
	}
	commit := releases[i].commit
	if out, err := exec.Command("git", "cat-file", "-e", commit+"^{commit}").CombinedOutput(); err != nil {
		t.Skipf("the git history here lacks the released commit %s (git fetch --unshallow): %v %s", commit, err, out)
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Logf("the build of %s will not be cached: %v", commit, err)
		cache = t.TempDir()
	}
	built, bin := filepath.Join(cache, "redoubt", "releases", commit), t.TempDir()
	if err := once.Fill(built, func(dir string) error { return buildRelease(t.Context(), commit, t.TempDir(), dir) }); err != nil {
		t.Fatalf("cannot build %s: %v", commit, err)
	}
	for _, program := range []string{"redoubt", "redoubtd"} {
		if err := installProgram(t.Context(), filepath.Join(built, program), bin); err != nil {
			t.Fatal(err)
		}
	}
	return bin
}

// buildRelease unpacks a commit into src and builds its programs into dir.
func buildRelease(ctx context.Context, commit, src, dir string) error {
	const script = `git -C "$(git rev-parse --show-toplevel)" archive "$0" | tar x -C "$1"
		cd "$1"
		go build -buildvcs=false -trimpath -ldflags=-w -o "$2" ./cmd/redoubt ./cmd/redoubtd`
	cmd := exec.CommandContext(ctx, "bash", "-e", "-o", "pipefail", "-c", script, commit, src, dir)
	// All later runs share the result, so it must not depend on this run's flags, such as -race.
	cmd.Env = append(os.Environ(), "GOFLAGS=-mod=readonly", "GOWORK=off")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}
	return nil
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
