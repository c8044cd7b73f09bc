package segment

import (
	"context"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// The disk is full, and each file has a shard that is needed: what is deleted gives
// its room back all the same, and shards are taken again.
func TestReclaimOnAFullDisk(t *testing.T) {
	rng := seeded.Rand(t)
	disk := newFS(t)
	l := openSmall(t, withoutHoles{disk})
	live := map[*Shard]bool{}
	var dead []ID
	for i := range 60 {
		s := shard(rng, "g", uint64(i))
		s.Head, s.Data = nil, random(rng, 2000) // five or six fit into a file
		s.Size = uint32(len(s.Data))
		put(t, l, s)
		if i%4 == 0 {
			live[s] = true
		} else {
			dead = append(dead, s.ID)
		}
	}
	full := disk.Used()
	disk.Limit(full)
	next := shard(rng, "g", 1000)
	next.Data = random(rng, smallFile)
	next.Size = uint32(len(next.Data))
	if err := l.Put(t.Context(), next); !vfs.IsNoSpace(err) {
		t.Fatalf("the disk is not full: %v", err)
	}
	if err := l.Discard(dead...); err != nil {
		t.Fatal(err)
	}
	for n := int64(1); n > 0; {
		var err error
		if n, err = l.Reclaim(t.Context(), 0.15, func(int64) {}); err != nil {
			t.Fatalf("of %d bytes %d are still used: %v", full, disk.Used(), err)
		}
	}
	if used := disk.Used(); used > full*2/3 {
		t.Errorf("%d bytes were used, and %d are when three quarters are deleted", full, used)
	}
	put(t, l, next)
	live[next] = true
	holds(t, l, live, rng, "after the disk was full")
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	holds(t, openSmall(t, disk), live, rng, "opened again")
}

// Replacements use the reserve, even in parts, and leave what is needed to free their inputs.
func TestReplacementsOnAFullDisk(t *testing.T) {
	rng, disk := seeded.Rand(t), newFS(t)
	l, count := openSmall(t, withoutHoles{disk}), uint64(0)
	fill := func(put func(context.Context, *Shard) error) (stored []*Shard) {
		for {
			count++
			s := shard(rng, "g", count)
			s.Head, s.Data, s.Size = nil, random(rng, 1000), 1000
			if err := put(t.Context(), s); vfs.IsNoSpace(err) {
				return stored
			} else if err != nil {
				t.Fatal(err)
			}
			stored = append(stored, s)
		}
	}
	disk.Limit(10 * smallFile)
	old := fill(l.Put)
	disk.Limit(disk.Used())
	live := map[*Shard]bool{}
	for round := range 6 {
		added := fill(l.PutReplacement)
		if len(added) < 4 || len(fill(l.Put)) > 0 {
			t.Fatalf("round %d: %d replacements fit, or other shards have used the reserve", round, len(added))
		}
		// Every other job fails, and leaves only dead shards in the newest files.
		dead := added
		if round%2 == 1 {
			old = append(old, added...)
			rng.Shuffle(len(old), func(i, j int) { old[i], old[j] = old[j], old[i] })
			dead, old = old[:len(added)], old[len(added):]
		}
		for _, s := range dead {
			if err := l.Discard(s.ID); err != nil {
				t.Fatal(err)
			}
		}
		for range l.Stats().Files {
			if _, err := l.Reclaim(t.Context(), 0.01, func(int64) {}); err != nil {
				t.Fatalf("round %d: %v", round, err)
			}
		}
	}
	for _, s := range old {
		live[s] = true
	}
	holds(t, l, live, rng, "after the replacements")
}
