package export

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/timeline"
)

// Production with a damaged file is not served, and the failover that health suggests opens all
// stored writes.
func TestDamagedProductionIsNotServed(t *testing.T) {
	remove := func(path, _ string) error { return os.RemoveAll(path) }
	truncate := func(path, _ string) error { return os.Truncate(path, allocHeader) }
	putBack := func(path, old string) error { return errors.Join(os.RemoveAll(path), os.Rename(old, path)) }
	s := newOneNode(t)
	in, letter := s.failOver(), byte('a')
	for _, c := range []struct {
		file   string
		damage func(path, old string) error
	}{
		{"disk-1.data", remove}, {"disk-1.data", truncate}, {"disk-1.data", putBack},
		{"disk-1.alloc", remove}, {"disk-1.alloc", truncate}, {"disk-1.alloc", putBack},
		{"journal", remove}, {"journal", putBack},
		{specFile, remove}, {specFile, truncate},
	} {
		s.store(in, 0, letter)
		s.stop()
		old := filepath.Join(t.TempDir(), "old")
		s.check(os.CopyFS(old, os.DirFS(in.dir)))
		in = s.restart()
		s.store(in, 1, letter)
		s.stop()
		s.check(c.damage(filepath.Join(in.dir, c.file), filepath.Join(old, c.file)))
		s.start()
		s.until("a fault", func() bool {
			if _, served := s.m.Production("g"); served {
				t.Fatalf("production is served with a damaged %s (case %c)", c.file, letter)
			}
			return s.m.Fault(s.group()).Lost
		})
		in = s.failOver()
		s.expect(in, string([]byte{letter, letter}))
		letter++
	}
}

// A folder of a version without stamps opens, but not if it lacks a file.
func TestFolderOfAnOlderVersion(t *testing.T) {
	s := newOneNode(t)
	in := s.failOver()
	s.store(in, 0, 'a')
	downgrade := func() {
		s.check(in.disks.Drain(t.Context()))
		s.check(in.journal.PutState("overlay-1", nil))
		s.stop()
		in.Opened = false
		s.check(errors.Join(writeSpec(in.dir, in.Spec), os.Truncate(filepath.Join(in.dir, "disk-1.data"), 1<<20)))
	}
	downgrade()
	in = s.restart()
	s.expect(in, "a.")
	downgrade()
	s.check(os.Remove(filepath.Join(in.dir, "disk-1.alloc")))
	s.start()
	s.until("a fault", func() bool { return s.m.Fault(s.group()).Lost })
}

func TestFileDeletedWhileServed(t *testing.T) {
	s := newOneNode(t)
	in := s.failOver()
	s.check(os.Remove(filepath.Join(in.dir, "disk-1.data")))
	if f := s.m.Fault(s.group()); f.Text == "" || f.Lost {
		t.Errorf("got %+v, want a fault of a production that is still served", f)
	}
}

func TestFailedJournalIsAFault(t *testing.T) {
	s := newOneNode(t)
	in := s.failOver()
	s.store(in, 0, 'a')
	s.check(in.disks.Drain(t.Context()))
	links, err := filepath.Glob("/proc/self/fd/*")
	s.check(err)
	for _, link := range links { // make the open segments read-only
		if path, _ := os.Readlink(link); strings.HasPrefix(path, journalPath(in.dir)+"/seg-") {
			fd, _ := strconv.Atoi(filepath.Base(link))
			readOnly, err := os.Open(path)
			s.check(err)
			s.check(errors.Join(unix.Dup3(int(readOnly.Fd()), fd, unix.O_CLOEXEC), readOnly.Close()))
		}
	}
	if err := in.disks.AppendControl([]redoubt.Write{{Kind: redoubt.KindBaseline}}); !errors.Is(err, redoubt.ErrFailed) {
		t.Fatalf("got %v, want a failed journal", err)
	}
	if f := s.m.Fault(s.group()); !strings.Contains(f.Hint, "restart redoubtd") {
		t.Errorf("got %+v, want a fault that asks for a restart", f)
	}
	_ = s.m.Close() // it reports the failure again
	s.start()
}

// An older copy of the data file is a fault, and no later sync makes the file look current.
func TestFileRolledBackWhileServed(t *testing.T) {
	s := newOneNode(t)
	in := s.failOver()
	path := filepath.Join(in.dir, "disk-1.data")
	old, err := os.ReadFile(path)
	s.check(err)
	s.store(in, 0, 'a')
	s.check(errors.Join(in.disks.Drain(t.Context()), in.overlays[0].Sync()))
	s.check(os.WriteFile(path, old, 0o600))
	if s.m.Fault(s.group()).Text == "" {
		t.Error("no fault is reported")
	}
	if err := in.overlays[0].Sync(); !errors.Is(err, errDamaged) {
		t.Errorf("Sync returned %v, want %v", err, errDamaged)
	}
}

// Another program overwrites a block of the data file, which only a comparison can find.
func TestForeignWriteStartsAVerification(t *testing.T) {
	for name, stopped := range map[string]bool{"running": false, "stopped": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newOneNode(t)
			in := s.failOver()
			s.store(in, 0, 'a')
			s.check(in.disks.Drain(t.Context()))
			if stopped {
				s.stop()
			}
			f, err := os.OpenFile(filepath.Join(in.dir, "disk-1.data"), os.O_WRONLY, 0)
			s.check(err)
			_, err = f.WriteString("not what the client wrote")
			s.check(errors.Join(err, f.Close()))
			if stopped {
				s.restart()
			}
			s.until("a fault", func() bool { return strings.Contains(s.m.Fault(s.group()).Text, "1 blocks of 4 KiB differ") })
		})
	}
}

func TestDamagedTestCanBeCleanedUp(t *testing.T) {
	s := newOneNode(t)
	in, err := s.m.Test(t.Context(), "g", timeline.PointSpec{}, Choices{})
	s.check(err)
	s.stop()
	s.check(os.Remove(filepath.Join(in.dir, "disk-1.data")))
	s.start()
	s.until("the report", func() bool { return s.m.DamagedTests("g")[in.ID] != nil })
	_, _, err = s.m.Cleanup("g", in.ID)
	s.check(err)
	if _, err := os.Stat(in.dir); err == nil || len(s.options.Node.Catalog().Retention("g").Pins) > 0 || len(s.m.DamagedTests("g")) > 0 {
		t.Error("its folder, its pin or its report is left")
	}
}

// The latest point of a group that was just protected again is the start of an empty epoch.
func TestFailoverAfterProtectingAgain(t *testing.T) {
	for _, older := range []bool{false, true} {
		s := newOneNode(t)
		for _, op := range []catalog.Operation{catalog.OpUnprotect, catalog.OpProtect} {
			_, err := s.m.Operate(t.Context(), "g", op, "test", "")
			s.check(err)
		}
		var in *Instance
		g, c := s.group(), s.options.Node.Catalog()
		if older { // as an older version failed over
			var err error
			g, err = s.m.propose(t.Context(), g, catalog.Promote{Group: "g", Kind: catalog.PromoteUnplanned, Point: g.Committed, NewEpoch: g.Epoch + 1, Writer: catalog.TargetWriter("n1")})
			s.check(err)
			in, err = s.m.openProduction(t.Context(), g, s.m.o.Now(), false, true)
			s.check(err)
			s.until("the repair", func() bool { return !c.ProductionHidden(&g) })
		} else if in = s.failOver(); in.Point.Epoch != 1 {
			t.Errorf("production begins at %s, in the epoch that waits for a copy", in.Point)
		}
		s.store(in, 0, 'a')
		latest, _, err := s.options.Store.History().Resolve(t.Context(), "g", timeline.PointSpec{})
		if s.check(errors.Join(err, s.options.Store.NoNewPoints("g"))); latest != in.Head() {
			t.Errorf("the latest point is %s, production is at %s", latest, in.Head())
		}
	}
}

func FuzzParseStamp(f *testing.F) {
	f.Add(stamp{syncs: 3, lsn: 7}.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if s, err := parseStamp(b); err == nil && string(s.encode()) != string(b) {
			t.Errorf("%x is read as %+v", b, s)
		}
	})
}
