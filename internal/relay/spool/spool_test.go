package spool

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

const dir = "/spool"

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// open opens a spool with four records to a file. Without lost, a loss fails the test.
func open(t testing.TB, fs vfs.FS, lost *int) *Spool {
	t.Helper()
	s, err := Open(Options{FS: fs, Dir: dir, FileSize: 2000, Lost: func(err error) {
		if lost == nil {
			t.Errorf("lost: %v", err)
			return
		}
		*lost++
	}})
	must(t, err)
	return s
}

func run(n uint64) Run { return Run{n, fmt.Appendf(nil, "warrant %d", n)} }

// record has ten LSNs.
func record(run uint64, first redoubt.LSN) Record {
	return Record{first, first + 9, int64(first), int64(first + 9), []byte("seal"), bytes.Repeat([]byte{byte(run), byte(first)}, 180)}
}

func fill(t testing.TB, s *Spool, n uint64, first, last redoubt.LSN) {
	t.Helper()
	must(t, s.Begin(run(n), first))
	for ; first < last; first += 10 {
		must(t, s.Append(record(n, first)))
	}
	must(t, s.Rest())
}

// readAll checks every record behind after, and returns how far they follow without a hole.
func readAll(t testing.TB, s *Spool, after redoubt.LSN) redoubt.LSN {
	t.Helper()
	for reach := after; ; {
		got, r, err := s.Read(after)
		if errors.Is(err, redoubt.ErrNotFound) {
			return reach
		}
		must(t, err)
		if !reflect.DeepEqual(got, run(got.Number)) || !reflect.DeepEqual(r, record(got.Number, r.First)) {
			t.Fatalf("behind %d: %v of %v", after, r, got)
		}
		if after = r.Last; r.First <= reach+1 {
			reach = r.Last
		}
	}
}

func content(t testing.TB, fs vfs.FS, n uint64) []byte {
	f, err := fs.OpenFile(files.Name(dir, n), os.O_RDONLY, 0)
	must(t, err)
	b, err := io.ReadAll(io.NewSectionReader(f, 0, 1<<20))
	must(t, errors.Join(err, f.Close()))
	return b
}

func TestAHigherRunReplacesWhatLiesBehindItsStart(t *testing.T) {
	fs := vfs.NewMem()
	s := open(t, fs, nil)
	fill(t, s, 1, 1, 200)
	fill(t, s, 2, 55, 84)
	fill(t, s, 4, 101, 120)
	for _, s := range []*Spool{s, open(t, fs, nil)} {
		if got := s.Held(); !slices.Equal(got, []Stretch{{1, 1, 54}, {2, 55, 84}, {4, 101, 120}}) {
			t.Fatalf("holds %v", got)
		}
		for after, first := range map[redoubt.LSN]redoubt.LSN{0: 1, 53: 51, 54: 55, 60: 55, 84: 101} {
			if _, r, err := s.Read(after); err != nil || r.First != first {
				t.Errorf("behind %d comes %d, not %d: %v", after, r.First, first, err)
			}
		}
		if got := s.Backlog(64); got != (Backlog{4 * record(1, 1).Size(), 65, 120}) {
			t.Errorf("backlog %+v", got)
		}
		if err := s.Begin(run(3), 1); !errors.Is(err, redoubt.ErrState) {
			t.Errorf("a lower run: %v", err)
		}
	}
	if err := s.Append(record(4, 122)); !errors.Is(err, redoubt.ErrGap) {
		t.Errorf("a record that does not follow: %v", err)
	}
	if must(t, s.Trim(119)); s.Size()+32 != fs.Used() || open(t, fs, nil).Trimmed() != 119 || !slices.Equal(s.Held(), []Stretch{{4, 101, 120}}) {
		t.Errorf("holds %v in %d of %d bytes", s.Held(), s.Size(), fs.Used())
	}
}

func TestAPowerCutAtAnyStepKeepsWhatWasSynced(t *testing.T) {
	rng := seeded.Rand(t)
	for step, done := int64(1), false; !done; step++ {
		mem := vfs.NewMem()
		fs := vfs.NewFault(mem, step, syscall.EIO)
		fs.StayDown()
		s := open(t, fs, nil)
		var trimmed, synced redoubt.LSN
		var err error
		for n := uint64(1); n <= 3 && err == nil; n++ {
			synced -= min(synced, 55)
			err = s.Begin(run(n), synced+1)
			for i := 0; i < 5 && err == nil; i++ {
				if err = errors.Join(s.Append(record(n, synced+1)), s.Append(record(n, synced+11)), s.Sync()); err == nil {
					synced += 20
				}
			}
			if err == nil {
				trimmed = synced - 60
				err = s.Trim(trimmed)
			}
		}
		done = fs.Count() < step
		for range 8 {
			cut := mem.Clone(rng)
			s := open(t, cut, nil)
			reach := readAll(t, s, trimmed)
			if reach < synced {
				t.Fatalf("step %d: %d to %d were synced, it holds %v", step, trimmed+1, synced, s.Held())
			}
			fill(t, s, 9, reach+1, reach+10)
			var r Report // a write that fails may tear a mark, and nothing else
			if err := r.Check(cut, dir, io.Discard); err != nil || len(r.Damage) > strings.Count(fmt.Sprint(r.Damage), "message of type 1") {
				t.Fatalf("step %d: %v, %v", step, r.Damage, err)
			}
		}
	}
}

func TestARecordIsReadAtOnceAndHeldWhenItIsDurable(t *testing.T) {
	fs := vfs.NewMem()
	s := open(t, fs, nil)
	must(t, errors.Join(s.Begin(run(1), 1), s.Append(record(1, 1))))
	if readAll(t, s, 0) != 10 || len(s.Held()) != 0 {
		t.Fatalf("holds %v before the sync", s.Held())
	}
	fs = fs.Kill()
	held, rng := open(t, fs, nil).Held(), seeded.Rand(t)
	for range 20 {
		if got := open(t, fs.Clone(rng), nil).Held(); len(got) != 1 || !slices.Equal(got, held) {
			t.Fatalf("%v after the kill, %v after the power cut", held, got)
		}
	}
}

func TestAFailedSyncIsNotTriedAgain(t *testing.T) {
	fs := vfs.NewFault(vfs.NewMem(), 0, syscall.EIO)
	s := open(t, fs, nil)
	fill(t, s, 1, 1, 10)
	must(t, s.Append(record(1, 11)))
	fs.FailAt(fs.Count() + 1)
	if s.Sync() == nil || s.Append(record(1, 21)) == nil {
		t.Fatal("the run goes on")
	}
	must(t, s.Sync())
	if s.Held()[0].Last != 10 || readAll(t, open(t, fs, nil), 0) != 10 {
		t.Fatalf("holds %v", s.Held())
	}
}

func TestATailThatTheSystemGaveUpIsWrittenAgain(t *testing.T) {
	fs := vfs.NewMem()
	s := open(t, fs, nil)
	must(t, errors.Join(s.Begin(run(1), 1), s.Append(record(1, 1))))
	fs = fs.Kill()
	fs.Forget(files.Name(dir, 1))
	if held := open(t, fs, nil).Held(); len(held) != 1 || readAll(t, open(t, fs.Clone(seeded.Rand(t)), nil), 0) != 10 {
		t.Fatalf("it promised %v, and the disk has less", held)
	}
}

func TestAFullFileSystemTakesTheRecordLater(t *testing.T) {
	fs := vfs.NewMem()
	s := open(t, fs, nil)
	must(t, s.Begin(run(1), 1))
	for first := redoubt.LSN(1); first < 100; first += 10 {
		fs.Limit(fs.Used() + 100)
		if err := s.Append(record(1, first)); !vfs.IsNoSpace(err) {
			t.Fatalf("at %d: %v", first, err)
		}
		fs.Limit(0)
		must(t, s.Append(record(1, first)))
	}
	if got := readAll(t, open(t, fs, nil), 0); got != 100 || s.Size() != fs.Used() {
		t.Fatalf("up to %d, in %d of %d bytes", got, s.Size(), fs.Used())
	}
}

func TestAFileThatCouldNotBeBegunHidesNothing(t *testing.T) {
	for step := int64(1); ; step++ {
		fs := vfs.NewFault(vfs.NewMem(), 0, syscall.EIO)
		s := open(t, fs, nil)
		fill(t, s, 1, 1, 80)
		fs.FailAt(fs.Count() + step)
		if s.Append(record(1, 81)) == nil {
			return
		}
		must(t, errors.Join(s.Rest(), s.Trim(80))) // the numbers of files begin again
		fill(t, s, 2, 81, 100)
		if got := open(t, fs, nil).Held(); !slices.Equal(got, []Stretch{{2, 81, 100}}) {
			t.Fatalf("step %d: holds %v", step, got)
		}
	}
}

func TestARunBelowWhatWasTrimmedIsNotTakenForDelivered(t *testing.T) {
	for _, full := range []bool{false, true} {
		fs := vfs.NewMem()
		s := open(t, fs, nil)
		fill(t, s, 1, 1, 100)
		must(t, s.Trim(100))
		if must(t, s.Begin(run(2), 101)); s.Trimmed() != 100 {
			t.Errorf("trimmed up to %d behind it", s.Trimmed())
		}
		want := redoubt.LSN(50)
		if full {
			fs.Limit(fs.Used())
			want = 0
		}
		must(t, s.Begin(run(3), 51))
		if got := open(t, fs.Clone(seeded.Rand(t)), nil).Trimmed(); got != want {
			t.Errorf("full %v: trimmed up to %d", full, got)
		}
	}
}

func TestDamageIsToldAndCostsOneFileAtMost(t *testing.T) {
	whole, rng := vfs.NewMem(), seeded.Rand(t)
	fill(t, open(t, whole, nil), 1, 1, 120)
	good, path := content(t, whole, 2), files.Name(dir, 2)
	try := func(what string, damage func(vfs.FS) error) {
		fs, lost := whole.Clone(rng), 0
		must(t, damage(fs))
		s := open(t, fs, &lost)
		var r Report
		err := r.Check(fs, dir, io.Discard)
		if reach := readAll(t, s, 0); reach < 40 || s.Held()[0].Last != reach || readAll(t, s, 80) != 120 || (lost == 0) != (reach == 120) || err == nil && len(r.Damage) == 0 {
			t.Fatalf("%s: holds %v, %d losses, damage %v", what, s.Held(), lost, r.Damage)
		}
	}
	try("missing", func(fs vfs.FS) error { return fs.Remove(path) })
	for i := range good {
		try(fmt.Sprint("cut at ", i), func(fs vfs.FS) error { return vfs.WriteAtomic(fs, path, good[:i]) })
		if i < 48 || i >= runAt { // the zeros between mean nothing
			bad := slices.Clone(good)
			bad[i] ^= 4
			try(fmt.Sprint("byte ", i), func(fs vfs.FS) error { return vfs.WriteAtomic(fs, path, bad) })
		}
	}
}

func TestReadingSyncingAndTrimmingBesideTheWriter(t *testing.T) {
	s := open(t, vfs.NewMem(), nil)
	must(t, s.Begin(run(1), 1))
	var writer sync.WaitGroup
	defer writer.Wait()
	writer.Go(func() {
		for first := redoubt.LSN(1); first < 5000; first += 10 {
			if err := s.Append(record(1, first)); err != nil {
				t.Error(err)
			}
		}
	})
	for at := redoubt.LSN(0); at < 5000 && !t.Failed(); at = readAll(t, s, at) {
		must(t, errors.Join(s.Sync(), s.Rest(), s.Trim(at)))
	}
}

func FuzzFile(f *testing.F) {
	fs := vfs.NewMem()
	fill(f, open(f, fs, nil), 1, 1, 20)
	f.Add(content(f, fs, 1))
	f.Fuzz(func(t *testing.T, b []byte) {
		fs := vfs.NewMem()
		must(t, errors.Join(fs.MkdirAll(dir, 0o700), vfs.WriteAtomic(fs, files.Name(dir, 1), b)))
		must(t, vfs.WriteAtomic(fs, dir+"/"+InstanceFile, b))
		_, _ = ReadInstance(fs, dir)
		_ = new(Report).Check(fs, dir, io.Discard)
		s := open(t, fs, new(int))
		for after := redoubt.LSN(0); ; {
			_, r, err := s.Read(after)
			if err != nil {
				return
			}
			if r.Last <= after {
				t.Fatalf("%d behind %d", r.Last, after)
			}
			after = r.Last
		}
	})
}
