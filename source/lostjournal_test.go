package source

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/journal"
	"github.com/redoubt-dr/redoubt/ship"
)

// lossBed is a group with a journal in a folder of its own, as on a file system of
// its own, to which each life writes one block.
type lossBed struct {
	*testing.T
	cfg     Config
	journal string
}

func newLossBed(t *testing.T) *lossBed {
	b := &lossBed{T: t, cfg: nbdConfig(t, "")}
	b.journal = filepath.Join(t.TempDir(), "fast")
	b.cfg.Groups[0].JournalDir = b.journal
	return b
}

func (b *lossBed) must(err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// live starts the group, lets do use it, and ends it in order.
func (b *lossBed) live(do func(g *Group)) {
	b.Helper()
	h, g := openOne(b.T, b.cfg)
	do(g)
	b.must(h.Close())
}

func (b *lossBed) write(c byte) func(*Group) {
	return func(g *Group) {
		b.Helper()
		b.must(g.disks.Volumes()[0].Write(bytes.Repeat([]byte{c}, 4096), 0, true))
	}
}

func (b *lossBed) holds(c byte) func(*Group) {
	return func(g *Group) {
		b.Helper()
		p := make([]byte, 4096)
		b.must(g.disks.Volumes()[0].ReadAt(p, 0))
		if p[0] != c {
			b.Errorf("the disk holds %q, not %q", p[0], c)
		}
	}
}

// refused holds that the group does not start, and that the error asks for what is
// missing and names the way to go on. It returns the file of that word.
func (b *lossBed) refused(cause error, want string) (word string) {
	b.Helper()
	h, err := Open(b.cfg)
	if err == nil {
		b.must(h.Close())
		b.Fatal("the group starts without what it had")
	}
	hint := redoubt.Hint(err)
	if !errors.Is(err, cause) || !strings.Contains(err.Error()+hint, want) || !strings.Contains(hint, "mounted") {
		b.Fatalf("%v; hint: %s", err, hint)
	}
	_, word, _ = strings.Cut(hint, "touch ")
	return word
}

func (b *lossBed) goOn(word string) {
	b.Helper()
	b.must(os.WriteFile(word, nil, 0o600))
}

// unmount sets path aside, and returns what puts it back in the place of what is there then.
func (b *lossBed) unmount(path string) (mount func()) {
	b.Helper()
	away := path + ".away"
	b.must(os.Rename(path, away))
	b.must(os.Mkdir(path, 0o700))
	return func() {
		b.Helper()
		b.must(os.Rename(path, path+".other"))
		b.must(os.Rename(away, path))
	}
}

// A journal whose file system is not mounted is missed, not made anew: not at the
// next start either, and it is not taken any more after the disk was written to
// with another one.
func TestJournalIsMissed(t *testing.T) {
	b := newLossBed(t)
	b.live(b.write('a'))
	mount := b.unmount(b.journal)
	b.refused(redoubt.ErrNotFound, "journal is missing")
	b.refused(redoubt.ErrNotFound, "journal is missing")
	mount()
	b.live(b.holds('a'))

	b.must(os.RemoveAll(b.journal + ".other"))
	mount = b.unmount(b.journal)
	b.goOn(b.refused(redoubt.ErrNotFound, "journal is missing"))
	b.live(b.write('b'))
	mount()
	b.refused(redoubt.ErrState, "a different journal")
	b.must(os.RemoveAll(b.journal))
	b.refused(redoubt.ErrNotFound, "journal is missing") // the word was good for once
	b.must(os.Rename(b.journal+".other", b.journal))
	b.live(b.holds('b'))
}

// A journal that is put back from a copy is older than what the group knows of it.
func TestOlderJournalIsRefused(t *testing.T) {
	b := newLossBed(t)
	b.live(b.write('a'))
	copied := filepath.Join(t.TempDir(), "copy")
	b.must(os.CopyFS(copied, os.DirFS(b.journal)))
	b.live(b.write('b'))
	b.must(os.RemoveAll(b.journal))
	b.must(os.Rename(copied, b.journal))
	b.refused(redoubt.ErrState, "older")
}

// With the whole data_dir away nothing of the group is left but its disks. They
// remember; and a data_dir that comes back after another one was used is refused.
func TestDataDirIsMissed(t *testing.T) {
	t.Run("image", func(t *testing.T) {
		b := newLossBed(t)
		b.live(func(*Group) {})
		if _, ok, err := readTrace(b.cfg.Groups[0].Disks[0].Path); err != nil || !ok {
			t.Skip("the file system keeps no extended attributes: ", err)
		}
		dataDirIsMissed(newLossBed(t))
	})
	t.Run("device", func(t *testing.T) {
		b := newLossBed(t)
		b.cfg.DeviceTraces = filepath.Join(t.TempDir(), "devices")
		disk := &b.cfg.Groups[0].Disks[0]
		disk.Path, _ = loopDevice(t, disk.Path)
		dataDirIsMissed(b)
	})
}

func dataDirIsMissed(b *lossBed) {
	b.Helper()
	b.cfg.Groups[0].JournalDir = ""
	b.live(b.write('a'))
	mount := b.unmount(b.cfg.DataDir)
	if hint := redoubt.Hint(b.cfg.Check(b.cfg.Groups[0])); !strings.Contains(hint, "mkdir -p "+b.cfg.groupDir("g")+" && touch ") {
		b.Errorf("before there is a folder for the word: %s", hint)
	}
	b.refused(redoubt.ErrNotFound, "a different data_dir")
	word := b.refused(redoubt.ErrNotFound, "a different data_dir")
	mount()
	b.live(b.holds('a'))

	b.must(os.RemoveAll(b.cfg.DataDir + ".other"))
	mount = b.unmount(b.cfg.DataDir)
	b.refused(redoubt.ErrNotFound, "a different data_dir")
	b.goOn(word)
	b.live(b.write('b'))
	mount()
	b.goOn(b.refused(redoubt.ErrState, "older"))
	b.refused(redoubt.ErrState, "older") // the word does not have the old journal taken
	b.must(os.RemoveAll(filepath.Join(b.cfg.groupDir("g"), "journal")))
	b.live(b.holds('b'))

	// The documented way: the group's folder alone is removed, by hand.
	b.must(os.RemoveAll(b.cfg.groupDir("g")))
	b.live(b.holds('b'))
}

// A disk that comes from another group tells how often that one was started, which says
// nothing of the journal here; also when the start that took it in was cut short.
func TestDiskOfAnotherGroupIsTakenIn(t *testing.T) {
	b, from := newLossBed(t), newLossBed(t)
	moved := from.cfg.Groups[0].Disks[0]
	for range 3 {
		from.live(from.write('a'))
	}
	mark, ok, err := readTrace(moved.Path)
	if err != nil || !ok {
		t.Skip("the file system keeps no extended attributes: ", err)
	}
	b.live(b.write('b'))
	b.cfg.Groups[0].Disks = append(b.cfg.Groups[0].Disks, DiskConfig{Name: "moved", Path: moved.Path})
	for range 2 {
		b.must((&Config{DataDir: b.cfg.DataDir}).Check(b.cfg.Groups[0]))
		b.live(b.holds('b'))
		b.must(writeTrace(moved.Path, mark))
	}
}

// Whoever may not write does not begin to because his journal is lost.
func TestFenceOutlivesTheJournal(t *testing.T) {
	for name, bar := range map[string]func(g *Group) error{
		"fenced": func(g *Group) error {
			r := g.Role()
			r.Mode, r.FencedBy, r.Reason = ModeFenced, redoubt.Lineage{{Epoch: 1}, {Epoch: 2, Parent: 1, At: 1}}, "unplanned failover"
			return g.authority.setRole(r)
		},
		"replica": func(g *Group) error {
			r := g.Role()
			r.Mode = ModeReplica
			return g.authority.setRole(r)
		},
		"stopped": func(g *Group) error {
			return g.stopper.stopClients(&ship.JobOrder{ID: 7}, nil, func() error { return nil }, nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newLossBed(t)
			b.live(func(g *Group) {
				b.write('a')(g)
				g.authority.step.Lock()
				defer g.authority.step.Unlock()
				if name == "stopped" {
					g.authority.step.Unlock()
					defer g.authority.step.Lock()
				}
				b.must(bar(g))
			})
			b.must(os.RemoveAll(b.journal))
			b.goOn(b.refused(redoubt.ErrNotFound, "journal is missing"))
			for range 2 {
				b.live(func(g *Group) {
					if err := g.disks.Volumes()[0].Write(make([]byte, 4096), 0, true); !errors.Is(err, redoubt.ErrFenced) && !errors.Is(err, redoubt.ErrReadOnly) {
						t.Errorf("a write ends with %v", err)
					}
				})
			}
		})
	}
}

// A group.json and a journal of a program that knew none of this open, and are
// protected from then on; a journal that is away at that very start is missed, too.
func TestJournalOfAnEarlierVersion(t *testing.T) {
	b := newLossBed(t)
	b.live(b.write('a'))
	path := filepath.Join(b.cfg.groupDir("g"), identityFile)
	forget := func() {
		t.Helper()
		var old map[string]any
		text, err := os.ReadFile(path)
		b.must(err)
		b.must(json.Unmarshal(text, &old))
		delete(old, "journal")
		text, err = json.Marshal(old)
		b.must(err)
		b.must(os.WriteFile(path, text, 0o600))
		b.must(os.Remove(filepath.Join(b.cfg.storeDir(), storeFile)))
		_ = os.Remove(filepath.Join(b.cfg.groupDir("g"), withoutFile))
		j, err := journal.Open(b.journal, journal.Options{SegmentSize: 1 << 20, MaxBytes: 8 << 20})
		b.must(err)
		b.must(errors.Join(j.PutState(startKey, nil), j.Close()))
		untrace(t, b.cfg.Groups[0].Disks[0].Path)
	}
	forget()
	b.live(b.holds('a'))
	mount := b.unmount(b.journal)
	b.refused(redoubt.ErrNotFound, "journal is missing")
	mount()
	forget()
	b.must(os.RemoveAll(b.journal + ".other"))
	b.unmount(b.journal)
	b.refused(redoubt.ErrNotFound, "journal is missing")
}

// A group of devices of which nothing is left on this host, as on a new one in place of
// a lost one, is missed as long as the secondary has something of it; a new group is not, and neither is
// one of a secondary that does not answer.
func TestSecondaryRemembersTheGroup(t *testing.T) {
	b := newLossBed(t)
	disk := &b.cfg.Groups[0].Disks[0]
	disk.Path, _ = loopDevice(t, disk.Path)
	there := newSecondary(t, &b.cfg)
	anew := func() {
		t.Helper()
		b.must(os.RemoveAll(b.cfg.DataDir))
		b.must(os.RemoveAll(b.journal))
	}
	b.live(b.write('a'))
	anew()
	there.knows.Store(&ship.Welcome{UUID: "u", Epoch: 1})
	b.live(b.holds('a'))
	anew()
	there.knows.Store(&ship.Welcome{UUID: "u", Epoch: 2, Writer: "target/t1", Committed: redoubt.Position{Epoch: 2, LSN: 7}})
	b.must(b.cfg.Check(b.cfg.Groups[0]))
	b.refused(redoubt.ErrNotFound, "the secondary site has")
	b.goOn(b.refused(redoubt.ErrNotFound, "the secondary site has"))
	b.live(b.write('b'))
	b.live(b.holds('b'))
	anew()
	b.cfg.Targets = b.cfg.Targets[:1] // it is down
	b.live(b.holds('b'))
}
