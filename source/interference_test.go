package source

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"

	"github.com/redoubt-dr/redoubt/blockdev"
)

// newVerifiedBed returns a group with a schedule of verification, as by default.
func newVerifiedBed(t *testing.T) *lossBed {
	b := newLossBed(t)
	b.cfg.Groups[0].VerifyEvery = time.Hour
	return b
}

// signalsOf returns the verifier's suspicion, and whether it owes a pass.
func signalsOf(g *Group) (suspicion string, owed bool) {
	g.verify.mu.Lock()
	defer g.verify.mu.Unlock()
	return g.verify.state.Trust.Warning(), g.verify.state.Owed
}

func (b *lossBed) image() string { return b.cfg.Groups[0].Disks[0].Path }

// overwrite changes an image behind the group. It sets the mtime, which a coarse clock might not change.
func overwrite(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt([]byte("foreign"), 8192)
	return errors.Join(err, f.Close(), os.Chtimes(path, time.Time{}, time.Unix(1e9, 0)))
}

// signalled checks what the verifier was told: a suspicion that contains cause, or none if
// that is empty, and in that case whether a pass was asked for all the same.
func (b *lossBed) signalled(cause string, pass bool) func(*Group) {
	return func(g *Group) {
		b.Helper()
		got, hurried := signalsOf(g)
		if !strings.Contains(got, cause) || cause == "" && (got != "" || hurried != pass) {
			b.Errorf("suspicion %q and quiet pass %v, want %q and %v", got, hurried, cause, pass)
		}
	}
}

// crash runs do, and ends the group without a record of a clean close.
func (b *lossBed) crash(do func(*Group)) {
	b.Helper()
	b.live(func(g *Group) { do(g); g.interference.start = 0 })
}

func (b *lossBed) savedTrace() []byte {
	b.Helper()
	value := make([]byte, traceMost)
	n, err := unix.Getxattr(b.image(), traceName, value)
	if err != nil {
		b.Skip("the file system keeps no extended attributes: ", err)
	}
	return value[:n]
}

func TestChangesWhileStopped(t *testing.T) {
	for name, c := range map[string]struct {
		do    func(b *lossBed)
		cause string
		pass  bool
	}{
		"restarts": {do: func(b *lossBed) { b.live(b.write('b')); b.live(b.holds('b')) }},
		"backup":   {do: func(b *lossBed) { _, err := os.ReadFile(b.image()); b.must(err) }},
		"upgrade": {do: func(b *lossBed) {
			b.crash(func(g *Group) { b.must(g.journal.PutState(imageStateKey, nil)) })
		}},
		"crash": {do: func(b *lossBed) { b.crash(b.write('b')) }, pass: true},
		"chmod": {pass: true, do: func(b *lossBed) {
			before, err := blockdev.StampOf(b.image())
			b.must(err)
			eventually(b.T, "a new ctime", func() bool {
				b.must(os.Chmod(b.image(), 0o640))
				now, err := blockdev.StampOf(b.image())
				return err == nil && now != before
			})
		}},
		"write": {do: func(b *lossBed) { b.must(overwrite(b.image())) }, cause: "modified while redoubtd was stopped"},
		"write just before the stop": {cause: "was written by", do: func(b *lossBed) {
			b.live(func(*Group) { b.must(overwrite(b.image())) })
		}},
		"replaced": {cause: "another file", do: func(b *lossBed) {
			b.must(errors.Join(os.Rename(b.image(), b.image()+".old"), os.WriteFile(b.image(), make([]byte, 1<<20), 0o600)))
		}},
		"rolled back after a crash": {cause: "rolled back", do: func(b *lossBed) {
			old := b.savedTrace()
			b.crash(b.write('b'))
			b.must(unix.Setxattr(b.image(), traceName, old, 0))
		}},
		"data_dir restored within a start": {cause: "data_dir was restored", do: func(b *lossBed) {
			b.savedTrace()
			saved := filepath.Join(b.TempDir(), "saved")
			b.live(func(g *Group) {
				b.must(os.CopyFS(saved, os.DirFS(b.journal)))
				b.write('b')(g)
			})
			b.must(errors.Join(os.RemoveAll(b.journal), os.Rename(saved, b.journal)))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newVerifiedBed(t)
			b.live(b.write('a'))
			c.do(b)
			b.live(b.signalled(c.cause, c.pass))
		})
	}
}

func TestChangesAfterACrash(t *testing.T) {
	const cause = "modified after redoubtd crashed"
	for name, c := range map[string]struct {
		busy  bool          // a write follows the last trace
		shift time.Duration // of the image's mtime after the crash
		cause string
	}{
		"idle":                  {},
		"idle, then changed":    {shift: time.Millisecond, cause: cause},
		"busy":                  {busy: true},
		"busy, changed later":   {busy: true, shift: time.Hour, cause: cause},
		"busy, older copy used": {busy: true, shift: -time.Hour, cause: cause},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newVerifiedBed(t)
			b.crash(func(g *Group) {
				b.write('a')(g)
				b.must(errors.Join(g.disks.Drain(t.Context()), g.interference.inspect()))
				g.interference.noteProgress()
				if c.busy {
					b.write('b')(g)
				}
			})
			if !strings.Contains(string(b.savedTrace()), "mtime") {
				t.Skip("the file system may change an mtime long after the write")
			}
			info, err := os.Stat(b.image())
			b.must(err)
			b.must(os.Chtimes(b.image(), time.Time{}, info.ModTime().Add(c.shift)))
			b.live(b.signalled(c.cause, true))
		})
	}
}

// A storage snapshot takes an image's trace and mtime back together with its data.
func TestRollbackOfDroppedWritesAfterACrash(t *testing.T) {
	for _, rollBack := range []bool{false, true} {
		b := newVerifiedBed(t)
		var early []byte
		b.crash(func(g *Group) {
			g.interference.noteProgress()
			early = b.savedTrace()
			b.write('a')(g)
			b.must(g.secondary().GiveUp(g.journal.Head().LSN))
			g.interference.noteProgress()
		})
		if rollBack {
			b.must(unix.Setxattr(b.image(), traceName, early, 0))
		}
		b.live(func(g *Group) {
			got := g.verify.status().Suspicion
			if rollBack && !strings.Contains(got, "rolled back") || !rollBack && got != "" {
				t.Errorf("rolled back: %t, suspicion: %q", rollBack, got)
			}
			if disks := g.SuspectedDisks(); rollBack != slices.Equal(disks, []string{"d1"}) {
				t.Errorf("rolled back: %t, suspected disks: %q", rollBack, disks)
			}
		})
	}
}

// A copy of the journal that still has a write to apply must not put it over a later one.
func TestOlderJournalIsNotReplayed(t *testing.T) {
	for _, end := range []string{"clean close", "crash"} {
		b := newVerifiedBed(t)
		b.live(b.write('a'))
		b.savedTrace()
		saved := filepath.Join(t.TempDir(), "saved")
		var traceAtCrash []byte
		b.live(func(g *Group) {
			b.write('b')(g)
			b.must(os.CopyFS(saved, os.DirFS(b.journal)))
			b.write('c')(g)
			b.must(g.flush(g.journal.Head().LSN))
			g.interference.noteProgress()
			traceAtCrash = b.savedTrace()
		})
		if end == "crash" {
			b.must(unix.Setxattr(b.image(), traceName, traceAtCrash, 0))
		}
		b.must(errors.Join(os.RemoveAll(b.journal), os.Rename(saved, b.journal)))
		h, err := Open(b.cfg)
		if err == nil {
			err = h.Close()
		}
		image, readErr := os.ReadFile(b.image())
		if !errors.Is(err, redoubt.ErrState) || readErr != nil || slices.Contains(image, 'b') {
			t.Errorf("%s: open says %v; the image has the old write: %t, %v", end, err, slices.Contains(image, 'b'), readErr)
		}
	}
}

func TestFlushBypassesAReplacedJournal(t *testing.T) {
	b := newVerifiedBed(t)
	b.live(func(g *Group) {
		b.write('a')(g)
		copied := g.journal.Head()
		b.must(errors.Join(os.Rename(b.journal, b.journal+".old"), os.CopyFS(b.journal, os.DirFS(b.journal+".old"))))
		b.must(g.interference.inspect())
		g.interference.noteProgress()
		b.write('b')(g)
		if image, err := os.ReadFile(b.image()); err != nil || image[0] != 'b' {
			t.Errorf("the image lacks a flushed write that only the detached journal has: %v", err)
		}
		if !g.traceAt(b.image(), g.interference.store).after(copied) {
			t.Error("after a crash, the copy would be taken for the current journal")
		}
		b.must(errors.Join(os.RemoveAll(b.journal), os.Rename(b.journal+".old", b.journal)))
	})
	b.live(b.holds('b'))
}

func TestDeviceChangedWhileStopped(t *testing.T) {
	b := newVerifiedBed(t)
	b.cfg.DeviceTraces = filepath.Join(t.TempDir(), "devices")
	b.cfg.Groups[0].Disks[0].Path, _ = loopDevice(t, b.image())
	b.live(b.write('a'))
	b.live(b.write('b'))
	b.live(b.signalled("", false))
	f, err := os.OpenFile(b.image(), os.O_WRONLY, 0)
	b.must(err)
	_, err = f.WriteString("foreign")
	b.must(errors.Join(err, f.Sync(), f.Close()))
	b.live(b.signalled("modified while redoubtd was stopped", false))
}

func TestRunningGroupNoticesAWriteToAnAddedDisk(t *testing.T) {
	b := newVerifiedBed(t)
	b.live(func(g *Group) {
		added := DiskConfig{Name: "logs", Path: filepath.Join(t.TempDir(), "logs")}
		b.must(os.WriteFile(added.Path, make([]byte, 1<<20), 0o600))
		b.must(g.AddDisks([]DiskConfig{added}, func() error { return nil }))
		b.write('a')(g)
		b.must(errors.Join(g.disks.Drain(t.Context()), g.interference.inspect()))
		b.signalled("", false)(g)
		b.must(overwrite(added.Path))
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { g.run(ctx) })
		defer running.Wait()
		defer cancel()
		eventually(t, "a suspicion", func() bool { cause, _ := signalsOf(g); return strings.Contains(cause, added.Path) })
	})
}

func TestImageProblemsLastAsLongAsTheirCause(t *testing.T) {
	b := newVerifiedBed(t)
	path := b.image()
	b.live(func(g *Group) {
		after := func(err error, code, hint string) {
			t.Helper()
			b.must(errors.Join(err, g.interference.inspect()))
			got := g.ImageProblems()
			if code == "" && len(got) > 0 || code != "" && (len(got) != 1 || got[0].Code != code || !strings.Contains(got[0].Hint, hint)) {
				t.Errorf("problems %+v, want %q with %q in its hint", got, code, hint)
			}
		}
		after(os.Rename(path, path+".moved"), "image-missing", "move it back")
		after(os.Rename(path+".moved", path), "", "")
		b.signalled("", false)(g)
		after(os.Truncate(path, 4096), "image-truncated", "1048576 bytes")
		b.signalled("truncated", false)(g)
		after(os.Truncate(path, 1<<20), "", "")
		after(os.Remove(path), "image-missing", "nbdcopy")
		after(os.WriteFile(path, make([]byte, 1<<20), 0o600), "image-missing", "nbdcopy")
	})
}

func TestLoopDeviceIsReportedAtABoundedRate(t *testing.T) {
	im, now := &watchedImage{}, time.Unix(1e9, 0)
	reports := 0
	for end := now.Add(3 * repeatEvery); now.Before(end); now = now.Add(inspectEvery) {
		if im.take(blockdev.Inspection{Loop: "/dev/loop7", Written: "was written by another program"}, now); im.cause != "" {
			reports++
			im.cause, im.reportedAt = "", now
		}
	}
	if im.take(blockdev.Inspection{}, now); reports != 3 || im.cause == "" {
		t.Errorf("%d reports in three minutes, and %q when the device was detached", reports, im.cause)
	}
}
