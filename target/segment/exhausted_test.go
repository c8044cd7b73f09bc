package segment

import (
	"errors"
	"os"
	"syscall"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

func TestLackOfDescriptorsPasses(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	var old syscall.Rlimit
	must(syscall.Getrlimit(syscall.RLIMIT_NOFILE, &old))
	limit := func(n uint64) { must(syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: n, Max: old.Max})) }
	defer limit(old.Cur)
	limit(64) // No idle file stays open.
	rng, dir := seeded.Rand(t), t.TempDir()
	l, err := Open(dir, Options{FS: vfs.OS, FileSize: sector})
	must(err)
	defer l.Close()
	sealed, refused := shard(rng, "g", 0), shard(rng, "g", 2)
	put(t, l, sealed)
	put(t, l, shard(rng, "g", 1))

	limit(0)
	_, fileErr := l.ScrubFile(1)
	for i, err := range []error{l.Put(t.Context(), refused), l.Check(sealed.ID), l.Scrub(sealed.ID), fileErr} {
		if !redoubt.IsExhausted(err) || errors.Is(err, redoubt.ErrCorrupt) {
			t.Errorf("operation %d returned %v", i, err)
		}
	}
	l.CheckFiles()
	limit(64)
	put(t, l, refused)
	check(t, l, sealed, rng)
	if damage := l.Damaged(); len(damage) > 0 {
		t.Errorf("the log reports damage: %v", damage)
	}

	must(os.Remove(logFiles.Name(dir, 1)))
	if l.CheckFiles(); l.Err() == nil {
		t.Error("the log did not notice that a closed file was deleted")
	}
}
