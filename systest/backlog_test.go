package systest

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"
)

// untilBacklog calls write until the source's disks refer to its journal, and
// reports whether they do: a very slow machine never makes a burst.
func (b *bed) untilBacklog(write func()) bool {
	b.Helper()
	for end := time.Now().Add(2 * time.Second); time.Now().Before(end); {
		write()
		_, g, err := b.site.Status(b.ctx, b.site.Source)
		b.must(err)
		if f := g.GetFigures(); f.GetUnappliedBytes() > f.GetMemoryBytes() {
			return true
		}
	}
	return false
}

// burst gives the source a backlog.
func (b *powerBed) burst() bool {
	return b.untilBacklog(func() {
		for range 60 {
			b.step()
		}
	})
}

// burst gives the source a backlog by a file that is overwritten and fsynced.
// judge looks at the file after the kill.
func (b *fsBed) burst() (judge func()) {
	path, want := filepath.Join(b.mount, "burst"), make([]byte, 4<<20)
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600)
	b.must(err)
	defer f.Close()
	noise := rand.NewChaCha8([32]byte{byte(b.lives)})
	b.Logf("a backlog in the journal: %v", b.untilBacklog(func() {
		_, _ = noise.Read(want) // never fails
		_, err := f.WriteAt(want, 0)
		b.must(errors.Join(err, f.Sync()))
	}))
	tool(b.bed, "sync", b.mount) // its name
	return func() {
		if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, want) {
			b.Fatalf("the file of the burst is not as it was fsynced: %d bytes, %v", len(got), err)
		}
	}
}
