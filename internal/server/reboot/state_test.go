package reboot

import (
	"math/rand/v2"
	"slices"
	"sort"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/hardware/hardwaretest"
	"github.com/redoubt-dr/redoubt/internal/server/servertest"
)

func TestALongBacklogFitsIntoTheFile(t *testing.T) {
	disks := []server.Disk{{Name: "sda", Size: redoubt.MaxDiskSize}, {Name: "sdb", Size: redoubt.MaxDiskSize}}
	for _, n := range []int{maxExtents / 2, 3 * maxExtents} {
		r, written := record{State: stateOfCopy(disks)}, []redoubt.Extent{}
		for range n {
			e := redoubt.Extent{Off: rand.Uint64N(redoubt.MaxDiskSize>>12) << 12, Len: server.BlockSize}
			written = append(written, e)
			r.State.AddChanged("sda", e)
			r.State.AddChanged("sdb", e)
		}
		r.State.shorten()
		if data, err := recordFormat.Encode(r); err != nil || len(data) > fileSize*7/8 {
			t.Errorf("%d ranges need %d bytes: %v", n, len(data), err)
		}
		d := r.State.Backlog.Disks["sda"]
		kept := slices.Concat(d.Changed, d.Unknown) // one of them is empty
		for _, e := range written {
			if i := sort.Search(len(kept), func(i int) bool { return kept[i].End() >= e.End() }); i == len(kept) || kept[i].Off > e.Off {
				t.Fatalf("%v is lost", e)
			}
		}
	}
}

func TestADiskWithUntrackedWritesIsDropped(t *testing.T) {
	for name, interrupt := range map[string]func(*servertest.Computer, server.Tracker){
		"":                        func(*servertest.Computer, server.Tracker) {},
		"the session has ended":   func(c *servertest.Computer, _ server.Tracker) { c.LoseTrack() },
		"a later cut is the last": func(_ *servertest.Computer, t server.Tracker) { t.Release(1) },
	} {
		c := servertest.New("sda")
		disks, _ := c.DisksWithoutReading(nil)
		tracker, _ := c.OpenTracker()
		s := stateOfCopy(disks)
		if err := s.Continue(tracker, disks); err != nil {
			t.Fatal(err)
		}
		interrupt(c, tracker)
		c.Write("sda", 3)
		err := s.AddTracked(tracker, disks)
		if d, kept := s.Backlog.Disks["sda"]; err != nil || kept != (name == "") || kept && len(d.Changed) != 1 {
			t.Errorf("%s: the backlog is %v: %v", name, s.Backlog, err)
		}
	}
}

func TestUnusedSpace(t *testing.T) {
	const mib = 1 << 20
	tree := hardwaretest.New(t)
	tree.Disk("sda", "size", "204800")
	tree.Partition("sda", 1, 2048)
	tree.Write("/sys/block/sda/sda1", "size", "100352")
	s := storage{System: tree.System, disks: []server.Disk{{Name: "system", Device: "sda", Size: 100 * mib}}, place: tree.Locate}
	volumes := append(s.unpartitioned(), s.freeExtents(`  /dev/sda1 1 1048576 4194304 0 2 linear
  /dev/sda1 1 1048576 4194304 2 1 free
  /dev/sda1 1 1048576 4194304 3 4 linear
  /dev/sda1 1 1048576 4194304 7 5 free
  /dev/sdb 1 1048576 4194304 0 9 free
`)...)
	var got []piece
	for _, v := range volumes {
		got = slices.Concat(got, v.Evidence.Where, v.Area)
	}
	var want []piece
	for _, e := range [][2]uint64{{0, 32 << 10}, {50 * mib, 49 * mib}, {mib, mib}, {10 * mib, 4 * mib}, {30 * mib, 20 * mib}} {
		want = append(want, piece{"system", redoubt.Extent{Off: e[0], Len: e[1]}})
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestAMirrorIsFoundOnItsProtectedMembers(t *testing.T) {
	tree := hardwaretest.New(t)
	for _, name := range []string{"sda", "sdb", "sdc"} {
		tree.Disk(name, "size", "204800")
	}
	tree.Stack("md0", "sda sdb sdc", "size", "200000", "md/level", "raid1", "md/degraded", "0", "md/sync_action", "idle", "md/dev-sdb/offset", "2048", "md/dev-sdc/slot", "none")
	s := storage{System: tree.System, disks: []server.Disk{{Name: "sdb", Device: "sdb"}, {Name: "sdc", Device: "sdc"}}, place: tree.Locate}
	if got := s.locate("md0", redoubt.Extent{Len: 4096}); !slices.Equal(got, []piece{{"sdb", redoubt.Extent{Off: 1 << 20, Len: 4096}}}) {
		t.Errorf("the first block is at %v", got)
	}
	if tree.Write("/sys/block/md0", "md/sync_action", "recover"); s.locate("md0", redoubt.Extent{Len: 4096}) != nil {
		t.Error("a mirror that is being rebuilt was located")
	}
}

func FuzzLog(f *testing.F) {
	record := make([]byte, 2*logBlock)
	copy(record, "\xfe\xed\xba\xbe\x00\x00\x00\x01\x00\x00\x00\x02\x00\x00\x02\x00\x00\x00\x00\x01")
	record[43] = 1
	f.Add(record)
	f.Fuzz(func(t *testing.T, log []byte) {
		if onlyMounts(log, logHead{Cycle: 1}) && len(log)%logBlock != 0 {
			t.Error("a partial record was accepted")
		}
	})
}
