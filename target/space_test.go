package target

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/seeded"
	"github.com/redoubt-dr/redoubt/ship"
)

// On a full node a failover gets the room that the shard log keeps for itself, and is
// refused, before anything has changed, where that is too little. What counts is the
// file system of the exports, if they have one of their own.
func TestRoomForAFailover(t *testing.T) {
	const file = 4 << 20
	const exports = "/proc" // another file system
	s := newSiteWith(t, 3, func(o *Options) {
		o.Free = func(dir string) (uint64, error) {
			if dir == exports {
				return 2 * file, nil
			}
			if _, err := os.Stat(filepath.Join(dir, "shards", "spare")); err != nil {
				return 100 + file, nil
			}
			return 100, nil
		}
	})
	src := newSource(t, s, seeded.Rand(t))
	defer src.run()()
	src.copyAll()
	src.write(50)
	src.shipped()
	n := s.owner(src.group)
	if err := n.store.MakeRoom(exports, 2*file); err != nil {
		t.Errorf("there is room: %v", err)
	}
	if err := n.store.MakeRoom(exports, 3*file); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("without room: %v", err)
	}
	if _, err := os.Stat(filepath.Join(n.dir, "shards", "spare")); err != nil {
		t.Errorf("the spare room was given for another file system: %v", err)
	}
	if err := n.store.MakeRoom(n.dir, file); err != nil {
		t.Errorf("the spare room was not given: %v", err)
	}
	err := n.store.MakeRoom(n.dir, 2*file)
	if !errors.Is(err, syscall.ENOSPC) || !errors.Is(err, redoubt.ErrUnavailable) || redoubt.Hint(err) == "" {
		t.Errorf("without room: %v", err)
	}
}

func TestOverdrawn(t *testing.T) {
	for what, c := range map[string]struct {
		bytes map[string]uint64
		short bool
		quota uint64
		want  string
	}{
		"there is room":                {map[string]uint64{"a": 90, "b": 10}, false, 0, ""},
		"one has too much":             {map[string]uint64{"a": 90, "b": 10, "c": 0}, true, 0, "a"},
		"all have the same":            {map[string]uint64{"a": 50, "b": 50}, true, 0, ""},
		"nobody else needs it":         {map[string]uint64{"a": 90}, true, 0, ""},
		"two have more than the quota": {map[string]uint64{"a": 60, "b": 50, "c": 49}, false, 50, "a,b"},
		"nobody is there":              {nil, true, 50, ""},
	} {
		over := overdrawn(c.bytes, c.short, c.quota)
		if got := strings.Join(slices.Sorted(maps.Keys(over)), ","); got != c.want {
			t.Errorf("%s: %v wait, want %s", what, over, c.want)
		}
	}
}

// A host that has filled the site waits; the writes of another one go on.
func TestOneHostDoesNotFillTheSite(t *testing.T) {
	var free atomic.Uint64
	free.Store(1 << 40)
	s := newSiteWith(t, 3, func(o *Options) { o.Free = func(string) (uint64, error) { return free.Load(), nil } })
	big := newSource(t, s, seeded.Rand(t))
	stop := big.run()
	big.copyAll()
	big.write(100)
	big.shipped()
	small := newSource(t, s, seeded.Rand(t))
	small.name, small.group, small.disks = "web2", "blog", small.disks[1:]
	small.cred = s.issue(pki.Identity{Role: pki.RoleSource, Name: "web2"})
	small.disks[0].ID = 1
	defer small.run()()
	small.write(20)
	small.shipped()
	free.Store(3 * uint64(s.logFile))
	s.eventually("the big one to be told", func() bool { return len(s.owner(big.group).store.Share(big.group)) == 1 })
	s.eventually("its operator to hear it", func() bool {
		return slices.ContainsFunc(big.send.Status().Troubles, func(x ship.Trouble) bool { return x.Code == "share" })
	})
	before := big.send.Status().Acked
	big.write(20)
	small.write(20)
	small.shipped()
	if now := big.send.Status().Acked; now.LSN > before.LSN+1 {
		t.Errorf("the host that has too much went on from %s to %s", before, now)
	}
	since := time.Now()
	s.eventually("the big one to count as there while it waits", func() bool {
		_, _, last := s.owner(big.group).store.Head(big.group)
		return last.After(since.Add(2 * sharesAge))
	})
	noErr(t, stopped(stop()))
	defer big.run()()
	s.eventually("the big one to connect again while it waits", func() bool { return big.send.Status().Connected })
	free.Store(1 << 40)
	big.shipped()
}

// The quota holds however much room the nodes have.
func TestQuota(t *testing.T) {
	s := newSiteWith(t, 3, func(o *Options) { o.Quota = 1 })
	src := newSource(t, s, seeded.Rand(t))
	defer src.run()()
	src.copyAll()
	s.eventually("the source to hear of its quota", func() bool {
		return slices.ContainsFunc(src.send.Status().Troubles, func(x ship.Trouble) bool { return x.Code == "share" && strings.Contains(x.Text, "quota") })
	})
}
