package systest

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
)

// Writes that a full journal gave up are on the source's disks alone. The secondary's
// receipt counts them, and they are a branch before they are overwritten.
func TestBranchAfterOverflow(t *testing.T) {
	b := newOverflowBed(t)
	prod := b.site.Targets[0]
	b.change(20)
	fork := b.overflow(20)
	b.untilTrimmed(fork, func() { b.change(20) })
	b.anchor()
	end := b.head()
	b.site.Source.Kill()
	for _, n := range b.site.Targets {
		b.must(n.Start())
	}
	b.takeOver(prod, fork)
	b.must(b.site.Call(b.ctx, prod, nil, "failover", "commit", groupName))
	b.must(b.site.Source.Start())
	b.fenced()
	b.lostTail(prod, fork, end, true)
}

// After a catch-up, the journal begins among writes that have no recovery points, so a branch
// cannot begin there.
func TestBranchAfterACatchUp(t *testing.T) {
	b := newOverflowBed(t)
	b.change(20)
	fork := b.overflow(20)
	b.untilTrimmed(fork, func() { b.change(20) })
	for _, n := range b.site.Targets {
		b.must(n.Start())
	}
	b.caughtUp()
	b.branchHasTheDisk(fork)
}

// The failover undoes a resynchronisation, whose data the journal does not have.
func TestBranchAfterAResync(t *testing.T) {
	b := newSmallBed(t)
	fork := b.settled()
	b.spoil("a", proofDisk)
	b.must(b.site.Call(b.ctx, b.site.Targets[0], nil, "resync", groupName, "--wait"))
	b.put(b.source("a"), make([]byte, 512), 0)
	b.branchHasTheDisk(fork)
}

// The image is gone too, so only the secondary has the data of the resynchronisation.
func TestBranchAfterAResyncWithoutTheImage(t *testing.T) {
	b := newSmallBed(t)
	fork, image := b.settled(), filepath.Join(b.dir, "a")
	b.spoil("a", proofDisk)
	if err := b.site.Call(b.ctx, b.site.Source, nil, "verify", groupName); err == nil { // a deliberate change is verified first
		t.Fatal("verify found no difference")
	}
	b.must(b.site.Call(b.ctx, b.site.Targets[0], nil, "resync", groupName, "--wait"))
	b.verifiedIn(2)
	b.branchHasTheDisk(fork, func() {
		b.fenced()
		b.must(b.site.Source.Stop(patience))
		b.must(os.WriteFile(image+".new", make([]byte, proofDisk), 0o600))
		b.must(os.Rename(image+".new", image))
		b.must(b.site.Source.Start())
	})
}

// The replica has writes that were never stored when the node that has production is lost.
func TestReplicaAheadOfWhatIsStored(t *testing.T) {
	b := newOverflowBed(t)
	first, others := b.site.Targets[0], b.site.Targets[1:]
	b.change(20)
	relay := b.use(2, b.failover(first, b.safe(), "--hydrate"))
	b.must(b.site.Call(b.ctx, first, nil, "failover", "commit", groupName))
	b.fenced()
	b.must(b.site.Call(b.ctx, first, nil, "reverse", groupName, "--wait"))
	write := func() redoubt.Position {
		b.overwrite(relay, 20)
		_, g, err := b.site.Status(b.ctx, first)
		b.must(err)
		head := at(g.Head)
		_, err = b.model.Anchor(2, head.LSN)
		b.must(err)
		b.wait(b.site.Source, "the writes at the replica", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error { return isAt(g.GetHead(), head) })
		return head
	}
	fork := write()
	b.wait(first, "the writes to be stored", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error { return isAt(g.GetCommitted(), fork) })
	// Until then, a write to part of a block reads the rest from the other nodes.
	b.hydrated(first, "production to need no other node", (*adminv1.Hydration).GetComplete)
	for _, n := range others {
		n.Kill()
	}
	var end redoubt.Position
	b.untilTrimmed(fork, func() { end = write() })
	first.Kill()
	for _, n := range others {
		b.must(n.Start())
	}
	b.takeOver(others[0], fork)
	b.lostTail(others[0], fork, end, false)
}

func isAt(got *adminv1.Position, want redoubt.Position) error {
	if got == nil || at(got) != want {
		return fmt.Errorf("at %v, want %s", got, want)
	}
	return nil
}

// untilTrimmed writes until the source's journal has lost records after p.
func (b *bed) untilTrimmed(p redoubt.Position, write func()) {
	b.Helper()
	b.until(func() bool {
		write()
		_, g, err := b.site.Status(b.ctx, b.site.Source)
		b.must(err)
		return redoubt.LSN(g.GetJournal().GetTailLsn()) > p.LSN+1
	})
}

// takeOver fails over to p at a node that was just started, as soon as it can.
func (b *bed) takeOver(n *site.Node, p redoubt.Position) {
	b.Helper()
	b.wait(n, "the failover", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if g.GetWriter() == "target/"+n.Name && g.GetJournal() != nil {
			return nil
		}
		return b.site.Call(b.ctx, n, nil, "failover", "unplanned", groupName, "--at", p.String())
	})
}

// lostTail goes home from a failover to fork, when the source's disks were at end.
func (b *bed) lostTail(prod *site.Node, fork, end redoubt.Position, complete bool) {
	b.Helper()
	b.must(b.site.Call(b.ctx, prod, nil, "reverse", groupName))
	b.wait(prod, "the old primary in sync", inSync)
	x := &adminv1.TestFailoverResponse{}
	b.must(b.site.Call(b.ctx, prod, x, "failover", "test", groupName, "--branch", fmt.Sprintf("%d-after-%d", fork.Epoch, fork.LSN)))
	b.judge(x.Export.Disks, end)
	b.must(b.site.Call(b.ctx, prod, nil, "failover", "cleanup", groupName, x.Export.Id))
	for _, n := range []*site.Node{b.site.Source, prod} {
		b.wait(n, "the receipt", func(*adminv1.GetStatusResponse, *adminv1.Group) error {
			out := &adminv1.GetLossReceiptResponse{}
			if err := b.site.Call(b.ctx, n, out, "failover", "receipt", groupName, "--max", "1"); err != nil {
				return err
			}
			if r := out.Receipt; r.Complete != complete || r.Records+r.GivenUp != uint64(end.LSN-fork.LSN) {
				return fmt.Errorf("complete: %t, %d writes and %d given up, of (%s, %s]", r.Complete, r.Records, r.GivenUp, fork, end)
			}
			return nil
		})
	}
	b.must(b.site.Call(b.ctx, prod, nil, "failback", groupName))
	b.writable(fork.Epoch + 2)
	_, g, err := b.site.Status(b.ctx, b.site.Source)
	b.must(err)
	b.judge(g.Disks, fork)
}
