package segment

import (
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
