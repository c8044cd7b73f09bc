package segment

import (
	"os"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

func TestOlderCopyOverAFileFailsTheLog(t *testing.T) {
	for name, lost := range map[string]int{"open file": 1, "sealed file": 20} {
		t.Run(name, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			rng, dir := seeded.Rand(t), t.TempDir()
			l, err := Open(dir, Options{FS: vfs.OS, FileSize: smallFile})
			must(err)
			defer l.Close()
			store := func(n int) {
				for range n {
					s := shard(rng, "g", l.Stats().Puts)
					s.Head, s.Data, s.Size = nil, random(rng, 2000), 2000
					put(t, l, s)
				}
				l.CheckFiles()
			}
			store(1)
			path := logFiles.Name(dir, l.Numbers()[0])
			older, err := os.ReadFile(path)
			must(err)
			store(lost)
			must(l.Err())
			must(os.WriteFile(path, older, 0o600))
			if store(1); l.Err() == nil {
				t.Fatal("the log did not notice that it has lost shards")
			}
		})
	}
}
