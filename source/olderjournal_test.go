package source

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
)

func TestOlderJournalAndACopiedImage(t *testing.T) {
	for name, c := range map[string]struct {
		attributes bool // the copy keeps them
		sameBackup bool // it is as old as the journal
	}{
		"newer":                       {attributes: true},
		"newer without attributes":    {},
		"same age":                    {attributes: true, sameBackup: true},
		"same age without attributes": {sameBackup: true},
	} {
		t.Run(name, func(t *testing.T) {
			b := newVerifiedBed(t)
			b.cfg.DeviceTraces = t.TempDir()
			b.live(b.write('a'))
			b.savedTrace()
			saved, copied := filepath.Join(t.TempDir(), "saved"), b.image()+".copy"
			copyImage := func() { b.must(exec.CommandContext(t.Context(), "cp", "-a", b.image(), copied).Run()) }
			b.live(func(g *Group) {
				copyImage()
				b.write('b')(g)
				b.must(os.CopyFS(saved, os.DirFS(b.journal)))
				b.write('c')(g)
			})
			if !c.sameBackup {
				copyImage()
			}
			if !c.attributes {
				untrace(t, copied)
			}
			b.must(errors.Join(os.Rename(copied, b.image()), os.RemoveAll(b.journal), os.Rename(saved, b.journal)))
			if c.sameBackup && c.attributes {
				b.live(b.holds('b'))
				return
			}
			if hint := b.refusesOlderJournal(); c.sameBackup {
				b.must(os.Remove(regexp.MustCompile(`/\S+\.json`).FindString(hint)))
				b.live(b.holds('b'))
			}
		})
	}
}

// Two runs that continue the same backup have the same start count, and may reach the same position.
func TestJournalOfASiblingRunIsRefused(t *testing.T) {
	b := newVerifiedBed(t)
	b.live(b.write('a'))
	trace, dir := b.savedTrace(), t.TempDir()
	folders := map[string]string{"journal": b.journal, "data": b.cfg.DataDir}
	save := func(name string) {
		for part, path := range folders {
			b.must(exec.CommandContext(t.Context(), "cp", "-a", path, filepath.Join(dir, name+part)).Run())
		}
	}
	restore := func(name string) {
		for part, path := range folders {
			b.must(errors.Join(os.RemoveAll(path), os.Rename(filepath.Join(dir, name+part), path)))
		}
	}
	save("backup")
	b.live(func(g *Group) { b.write('b')(g); save("sibling") })
	restore("backup")
	b.must(unix.Setxattr(b.image(), traceName, trace, 0))
	b.live(b.write('c'))
	restore("sibling")
	b.refusesOlderJournal()
}

func (b *lossBed) refusesOlderJournal() (hint string) {
	b.Helper()
	h, err := Open(b.cfg)
	if err == nil {
		b.must(h.Close())
	}
	if !errors.Is(err, redoubt.ErrState) {
		b.Fatalf("the older journal was not refused: %v", err)
	}
	return redoubt.Hint(err)
}
