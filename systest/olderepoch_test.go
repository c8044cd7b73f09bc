package systest

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// After a failover and a failback, damage is found that is older than both: the group fails
// over to a point of an epoch that is not the source's. It comes home all the same, and
// what the source had written since is a branch.
func TestWayHomeFromAnOlderEpoch(t *testing.T) {
	t.Run("the source runs", func(t *testing.T) { wayHomeFromAnOlderEpoch(t, true) })
	t.Run("the source was off", func(t *testing.T) { wayHomeFromAnOlderEpoch(t, false) })
}

func wayHomeFromAnOlderEpoch(t *testing.T, alive bool) {
	b := newBed(t)
	src, prod := b.site.Source, b.site.Targets[0]
	b.change(100)
	good := b.safe()
	b.planned(prod, b.background())
	b.must(b.site.Call(b.ctx, prod, nil, "failover", "commit", groupName))
	b.must(b.site.Call(b.ctx, prod, nil, "failback", groupName))
	b.writable(3)
	for _, d := range b.disks {
		b.put(b.source(d.Name), bytes.Repeat([]byte{0xbd}, 1<<16), 0)
	}
	b.inStateAt(prod, "Protected")
	if !alive {
		src.Kill()
	}
	b.failover(prod, good)
	b.must(b.site.Call(b.ctx, prod, nil, "failover", "commit", groupName))
	if !alive {
		b.must(src.Start())
	}
	b.fenced()
	lost := uint64(b.head().LSN-good.LSN) + uint64(len(b.disks))
	receipt := func(*adminv1.GetStatusResponse, *adminv1.Group) error {
		r := &adminv1.GetLossReceiptResponse{}
		err := b.site.Call(b.ctx, prod, r, "failover", "receipt", groupName, "--max", "1")
		if got := r.GetReceipt(); err == nil && (!got.GetComplete() || got.GetFork().GetEpoch() != 1 || got.GetFork().GetLsn() != uint64(good.LSN) || got.GetRecords() != lost) {
			err = fmt.Errorf("want %d writes after %s: %v", lost, good, got)
		}
		return err
	}
	b.wait(prod, "the receipt", receipt)
	b.must(b.site.Call(b.ctx, prod, nil, "reverse", groupName))
	b.wait(prod, "the old primary in sync", inSync)
	b.must(b.site.Call(b.ctx, prod, nil, "failback", groupName))
	b.writable(5)
	b.wait(prod, "the same receipt after the failback", receipt)
	_, g, err := b.site.Status(b.ctx, src)
	b.must(err)
	b.judge(g.Disks, good)
	branches := &adminv1.ListBranchesResponse{}
	b.must(b.site.Call(b.ctx, src, branches, "branch", "list", groupName))
	if !slices.ContainsFunc(branches.Branches, func(x *adminv1.Branch) bool {
		// It begins later than the fork if the journal has trimmed what the secondary has.
		return x.GetKeptBy() == "source/"+src.Name && x.GetAfterLsn() >= uint64(good.LSN) && x.GetHeadLsn() > x.GetAfterLsn()
	}) {
		t.Errorf("branches: %v", branches.Branches)
	}
}
