package source

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// What is told of a receipt without a lost write has no times.
func TestSummaryOfNoLoss(t *testing.T) {
	at := redoubt.Position{Epoch: 1, LSN: 5}
	for name, r := range map[string]Receipt{"nothing": {Fork: at, Head: at}, "records that the journal gave up": {Fork: at, Head: at, GivenUp: 3, First: time.Unix(7, 0)}} {
		if s := r.summary(); s.FirstTime != 0 || s.LastTime != 0 {
			t.Errorf("%s: from %d to %d", name, s.FirstTime, s.LastTime)
		}
	}
}

// What was given up before the fork is not lost: the dirty map is no part of the receipt then.
func TestReceiptNamesLostExtentsOnly(t *testing.T) {
	h, g := openOne(t, nbdConfig(t, ""))
	defer h.Close()
	v, _ := g.disks.Volume("d1")
	write := func(off uint64) {
		if err := v.Write(bytes.Repeat([]byte{1}, 512), off, true); err != nil {
			t.Fatal(err)
		}
	}
	write(0)
	w := fencedBy(g)
	write(8192)
	if err := g.secondary().GiveUp(g.journal.Head().LSN); err != nil {
		t.Fatal(err)
	}
	if err := g.fenced().enter(w); err != nil {
		t.Fatal(err)
	}
	if r := g.receipts.last.Load(); r.Records != 1 || !slices.Equal(r.Extents[1], []redoubt.Extent{{Off: 8192, Len: 512}}) {
		t.Errorf("%d writes of %v", r.Records, r.Extents)
	}
}
