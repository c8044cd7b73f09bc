package segment

import (
	"errors"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// withoutHoles is a file system on which the log must copy shards to free space.
type withoutHoles struct{ vfs.FS }

func (w withoutHoles) OpenFile(name string, flag int, perm os.FileMode) (vfs.File, error) {
	f, err := w.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return fileWithoutHoles{f}, nil
}

type fileWithoutHoles struct{ vfs.File }

func (fileWithoutHoles) PunchHole(int64, int64) error { return errors.ErrUnsupported }

// The records are written together, so the last ones do not say that those before them were durable.
func TestHolesAreNeitherDamageNorATornWrite(t *testing.T) {
	rng, fs := seeded.Rand(t), newFS(t)
	l, err := Open(dir, Options{FS: fs, FileSize: 16 << 20})
	if err != nil {
		t.Fatal(err)
	}
	var all []*Shard
	var batch []*request
	for i := range 10 {
		s := shard(rng, "g", uint64(i))
		s.Data = random(rng, 80<<10)
		r, err := l.newRequest(s)
		if err != nil {
			t.Fatal(err)
		}
		r.err = make(chan error, 1)
		all, batch = append(all, s), append(batch, r)
	}
	for _, r := range batch {
		l.queue <- r
	}
	for _, r := range batch {
		if err := <-r.err; err != nil {
			t.Fatal(err)
		}
	}
	l.Close()
	l = open(t, fs)
	put(t, l, shard(rng, "g", 10)) // The newest file is never reclaimed.
	before := l.Stats()
	err = l.Discard(all[0].ID, all[4].ID, all[5].ID, all[8].ID)
	freed, reclaimErr := l.Reclaim(t.Context(), 0.15, func(int64) { t.Error("a shard was copied") })
	if err := errors.Join(err, reclaimErr); err != nil || freed < 4*80<<10 || l.Stats().Bytes != before.Bytes-freed {
		t.Fatalf("%d bytes were freed, and %d of %d are left: %v", freed, l.Stats().Bytes, before.Bytes, err)
	}
	if l.CheckFiles(); l.Err() != nil {
		t.Fatal(l.Err())
	}
	l.Close()

	// A crash tears the next footer.
	f, err := fs.OpenFile(logFiles.Name(dir, 1), os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	size, err := f.Size()
	if err := errors.Join(err, f.Truncate(size-trailerLen), f.Close()); err != nil {
		t.Fatal(err)
	}
	l = open(t, fs)
	for _, i := range []int{1, 2, 3, 6, 7, 9} {
		check(t, l, all[i], rng)
	}
	if st := l.Stats(); len(l.Damaged()) > 0 || st.Shards != 7 {
		t.Errorf("%d shards are listed; damage: %v", st.Shards, l.Damaged())
	}
}

// twoGroups returns a log whose first file lists two groups on several pages. All of the first group is dead.
func twoGroups(t *testing.T, fs vfs.FS, rng *rand.Rand) (l *Log, live []*Shard) {
	l = open(t, fs)
	var dead []ID
	for i := range 300 {
		s := shard(rng, []string{"a", "b", "b"}[i%3], uint64(i))
		s.Head, s.Data = nil, random(rng, 1000)
		if put(t, l, s); i%3 == 0 || i%7 == 0 {
			dead = append(dead, s.ID)
		} else {
			live = append(live, s)
		}
	}
	l.Close()
	l = open(t, fs)
	put(t, l, shard(rng, "b", 300))
	if err := l.Discard(dead...); err != nil {
		t.Fatal(err)
	}
	return l, live
}

func TestKillWhileHolesArePunched(t *testing.T) {
	rng := seeded.Rand(t)
	for n, err := int64(1), errors.New("not yet done"); err != nil && n < 12; n++ {
		mem := newFS(t)
		fault := vfs.NewFault(mem, 0, errors.New("killed"))
		l, live := twoGroups(t, fault, rng)
		fault.StayDown()
		fault.FailAt(fault.Count() + n)
		_, err = l.Reclaim(t.Context(), 0.15, func(int64) {})
		next := mem.Kill()
		l.Close()
		l = open(t, next)
		for _, s := range live {
			check(t, l, s, rng)
		}
		l.Close()
	}
}

// The old footer's end must not outlast a power cut behind the pages of the new footer.
func TestPowerCutWhileHolesArePunched(t *testing.T) {
	rng, mem := seeded.Rand(t), newFS(t)
	l, live := twoGroups(t, mem, rng)
	var outcomes []*vfs.Mem
	mem.OnSync(func() {
		for range 24 {
			outcomes = append(outcomes, mem.Clone(rng))
		}
	})
	done, err := l.punch(l.sealed()[0].file)
	if mem.OnSync(func() {}); !done || err != nil {
		t.Fatalf("no holes were punched: %v", err)
	}
	for _, fs := range outcomes {
		l := open(t, fs)
		for _, s := range live {
			check(t, l, s, rng)
		}
		if damage := l.Damaged(); len(damage) > 0 {
			t.Fatalf("a power cut counts as damage: %v", damage)
		}
		l.Close()
	}
}

// A walk must not take a record for replaced because its file was listed again.
func TestRecordStaysCurrentInANewListing(t *testing.T) {
	rng := seeded.Rand(t)
	l, live := twoGroups(t, newFS(t), rng)
	var walkers sync.WaitGroup
	var done atomic.Bool
	walkers.Go(func() {
		for !done.Load() {
			if h, _, err := l.newest(live[0].ID); err == nil && h != nil {
				_, _ = l.current(*h, true)
			}
		}
	})
	for _, s := range live[1:60] {
		err := l.Discard(s.ID)
		if _, punchErr := l.punch(l.sealed()[0].file); errors.Join(err, punchErr) != nil {
			t.Error(err, punchErr)
		}
	}
	done.Store(true)
	walkers.Wait()
	check(t, l, live[0], rng)
}
