package source

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// crashWithWrite leaves a journal with an unapplied block of 'j', and the trace of a running daemon.
func crashWithWrite(t *testing.T) *lossBed {
	b := &lossBed{T: t, cfg: crashedConfig(t, bytes.Repeat([]byte{'j'}, 4096), false)}
	b.journal = filepath.Join(b.cfg.groupDir("g"), "journal")
	b.savedTrace()
	tr, _, err := readTrace(b.image())
	b.must(err)
	info, err := os.Stat(b.image())
	b.must(err)
	tr.Epoch, tr.Modified = 1, info.ModTime().UnixNano()
	b.must(writeTrace(b.image(), tr))
	return b
}

// useDirectly writes a block of 'i' to the image, some time after the crash.
func (b *lossBed) useDirectly(after time.Duration) {
	f, err := os.OpenFile(b.image(), os.O_WRONLY|os.O_CREATE, 0o600)
	b.must(err)
	_, err = f.Write(bytes.Repeat([]byte{'i'}, 4096))
	b.must(errors.Join(err, f.Truncate(1<<20), f.Close(), os.Chtimes(b.image(), time.Time{}, time.Now().Add(after))))
}

// branchesHold checks the first byte of each write in the group's branches.
func (b *lossBed) branchesHold(g *Group, want string) {
	b.Helper()
	all, err := g.Branches()
	b.must(err)
	got := ""
	for _, branch := range all {
		b.must(g.ReadBranch(b.Context(), branch.ID, func(ws []redoubt.Write) error {
			for _, w := range ws {
				got += string(w.Data[:1])
			}
			return nil
		}))
	}
	if got != want {
		b.Errorf("the branches hold %q, not %q", got, want)
	}
}

func TestReplayKeepsNewerImages(t *testing.T) {
	for name, c := range map[string]struct {
		do       func(*lossBed)
		disk     byte
		branches string
	}{
		"not used":   {func(*lossBed) {}, 'j', ""},
		"used later": {func(b *lossBed) { b.useDirectly(time.Hour) }, 'i', "j"},
		"used at once after a removal": {func(b *lossBed) {
			b.must(os.Rename(b.image(), b.image()+".moved"))
			cfg := b.cfg
			cfg.KeepTrying = true
			h, err := Open(cfg)
			b.must(err)
			_, err = h.Remove(b.Context(), "g", "test", true)
			b.must(errors.Join(err, h.Close()))
			b.cfg.Groups[0].Disks[0].Path += ".moved"
			b.useDirectly(time.Second)
		}, 'i', "j"},
		"a copy of unknown age": {func(b *lossBed) {
			b.must(os.Rename(b.image(), b.image()+".old"))
			b.useDirectly(time.Second)
		}, 'j', "i"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := crashWithWrite(t)
			c.do(b)
			for range 2 {
				b.live(func(g *Group) {
					b.holds(c.disk)(g)
					b.branchesHold(g, c.branches)
				})
			}
		})
	}
}

func TestReplayIsRefusedWithoutABranch(t *testing.T) {
	for file, want := range map[string]byte{withoutFile: 'i', noBranchFile: 'j'} {
		b := crashWithWrite(t)
		b.useDirectly(time.Hour)
		blocker := filepath.Join(b.cfg.groupDir("g"), branchFolder, "1-after-0-partial-1"+baseSuffix)
		b.must(os.MkdirAll(filepath.Join(blocker, "x"), 0o700))
		word := filepath.Join(b.cfg.groupDir("g"), file)
		if _, err := Open(b.cfg); !strings.Contains(redoubt.Hint(err), "touch "+word) {
			t.Fatalf("got %v, with the hint %q", err, redoubt.Hint(err))
		}
		if file == withoutFile {
			b.must(os.RemoveAll(b.journal))
		}
		b.goOn(word)
		b.live(b.holds(want))
	}
}
