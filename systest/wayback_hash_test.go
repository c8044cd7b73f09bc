package systest

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
)

// An old primary that has lost its journal, or all that Redoubt had there, and
// whose disks differ in ways that nobody knows, is compared by hashes: the way
// back ships what differs, and ends with equal sites. Both ends are killed meanwhile.
func TestWayBackToALostJournal(t *testing.T) {
	for _, lose := range []func(b *bed){(*bed).loseJournal, func(b *bed) { b.must(os.RemoveAll(b.groupDir())) }} {
		b := newLargeBed(t, site.Options{})
		b.settled()
		b.site.Source.Kill()
		lose(b)
		differ := b.spoilBlocks(sized(300, 100))
		prod := b.site.Targets[b.rng.IntN(3)]
		r := &adminv1.UnplannedFailoverResponse{}
		b.must(b.site.Call(b.ctx, prod, r, "failover", "unplanned", groupName))
		b.must(b.site.Call(b.ctx, prod, nil, "failover", "commit", groupName))
		b.must(b.site.Source.Start())
		b.fenced()
		stop := b.overwriteAt(disk(t, r.Export.Disks, b.disks[0].Name).Socket, 1<<20)
		time.Sleep(100 * time.Millisecond)
		written := stop()
		b.must(b.site.Call(b.ctx, prod, nil, "reverse", groupName))
		for i := range sized(4, 2) {
			time.Sleep(time.Duration(b.rng.IntN(200)) * time.Millisecond) // any moment will do: that is the test
			victim := b.site.Source
			if i%2 == 1 {
				victim = prod
			}
			victim.Kill()
			b.must(victim.Start())
			b.wait(prod, "the export to be open", exported)
		}
		g := b.wait(prod, "the old primary in sync", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
			if !g.GetReverse().GetInSync() {
				return fmt.Errorf("%v", g.GetReverse())
			}
			return nil
		})
		branches := &adminv1.ListBranchesResponse{}
		b.must(b.site.Call(b.ctx, b.site.Source, branches, "branch", "list", groupName))
		if len(branches.Branches) == 0 || branches.Branches[0].Bytes < differ*4096 {
			t.Errorf("%d bytes were only in the image, and the branches are %v", differ*4096, branches.Branches)
		}
		// What was found before a kill of the secondary's node is not counted again.
		if c := g.GetReverse().GetBytesToCopy(); c > differ*4096+1<<20 {
			t.Errorf("%d bytes differed, %d were written: %d were found", differ*4096, written, c)
		}
		b.must(b.site.Call(b.ctx, prod, nil, "failback", groupName))
		b.wait(b.site.Source, "the source to be the writer", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
			if g.GetReadOnly() || g.State != "Protected" {
				return fmt.Errorf("state %s, read-only %v", g.GetState(), g.GetReadOnly())
			}
			return nil
		})
		b.sameAtBothSites()
		b.must(b.site.Call(b.ctx, b.site.Source, nil, "verify", groupName))
		b.resynced() // the journal that came with the way back is the right one
	}
}

func exported(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
	if len(g.GetDisks()) == 0 || g.Disks[0].Socket == "" {
		return errors.New("not exported")
	}
	return nil
}

// A host is installed again while the secondary is away, and its new journal comes to the
// very position of the failover. Its disks are compared all the same.
func TestWayBackToAJournalThatLooksEqual(t *testing.T) {
	b := newBed(t)
	fork, prod := b.settled(), b.site.Targets[0]
	want := b.hashOf(b.socket(), "a")
	b.site.Source.Kill()
	b.must(b.site.Call(b.ctx, prod, nil, "failover", "unplanned", groupName))
	b.must(b.site.Call(b.ctx, prod, nil, "failover", "commit", groupName))
	for _, n := range b.site.Targets {
		n.Kill()
	}
	b.must(os.RemoveAll(b.groupDir()))
	b.spoilBlocks(100)
	b.must(b.site.Source.Start())
	a := disk(t, b.wait(b.site.Source, "the disks to be served", exported).Disks, "a")
	for head := uint64(0); head < uint64(fork.LSN); head = b.sourceGroup().GetHead().GetLsn() {
		for range (uint64(fork.LSN) - head + 3) / 4 {
			b.put(a, []byte("written on the new host"), 0)
		}
	}
	for _, n := range b.site.Targets {
		b.must(n.Start())
	}
	b.fenced()
	b.wait(prod, "the export to be open", exported)
	b.must(b.site.Call(b.ctx, prod, nil, "reverse", groupName, "--wait"))
	b.must(b.site.Call(b.ctx, prod, nil, "failback", groupName))
	b.resynced()
	if !bytes.Equal(b.hashOf(b.socket(), "a"), want) {
		t.Error("the host does not serve what was failed over")
	}
	if _, err := os.Stat(filepath.Join(b.groupDir(), "branches", fmt.Sprintf("1-after-%d", fork.LSN))); err != nil {
		t.Errorf("what was written on the new host is not kept: %v", err)
	}
	b.refusal(b.site.Source, "no longer exists", "failover", "receipt", groupName, "--own")
}
