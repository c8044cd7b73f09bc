package systest

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// All master targets are restored from a backup of the time when they had production, which
// has gone home since. Both sites say so, and the source's hint protects its disks again.
func TestSecondaryOfBeforeAFailback(t *testing.T) {
	b := newBed(t)
	b.change(50)
	point := b.safe()
	src, prod := b.site.Source, b.site.Targets[0]
	b.must(b.site.Call(b.ctx, prod, nil, "failover", "planned", groupName, "--node", prod.Name))
	b.must(b.site.Call(b.ctx, prod, nil, "failover", "commit", groupName))
	b.wait(prod, "the old primary in sync", inSync)
	b.whileSecondaryIsOff(keepDataDir)
	b.wait(prod, "the old primary in sync", inSync)
	b.must(b.site.Call(b.ctx, prod, nil, "failback", groupName))
	b.writable(3)
	b.whileSecondaryIsOff(putDataDirBack)

	b.healthIs(prod, "Critical", "outdated")
	b.wait(src, "a hint", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		for _, r := range g.GetHealth().GetReasons() {
			if r.Code == "refused" && strings.Contains(r.Hint, "another name") {
				return nil
			}
		}
		return fmt.Errorf("%v", g.GetHealth())
	})

	b.must(src.Stop(patience))
	config, err := os.ReadFile(src.Config())
	b.must(err)
	b.site.Group = "again"
	b.must(os.WriteFile(src.Config(), []byte(strings.Replace(string(config), "- name: "+groupName+"\n", "- name: again\n", 1)), 0o600))
	b.must(src.Start())
	b.inStateAt(prod, "Protected")
	r := &adminv1.TestFailoverResponse{}
	b.must(b.site.Call(b.ctx, prod, r, "failover", "test", "again"))
	b.judge(r.Export.Disks, point)
}

// whileSecondaryIsOff stops all nodes, calls do with each data folder, and starts them.
func (b *bed) whileSecondaryIsOff(do func(data string) error) {
	b.Helper()
	for _, n := range b.site.Targets {
		b.must(n.Stop(patience))
	}
	for _, n := range b.site.Targets {
		b.must(errors.Join(do(filepath.Join(n.Dir, "data")), n.Start()))
	}
}

// produce fails over to the first node for good, and writes so many blocks there.
func (b *bed) produce(blocks uint64, content byte) {
	b.Helper()
	prod, r := b.site.Targets[0], &adminv1.UnplannedFailoverResponse{}
	b.must(b.site.Call(b.ctx, prod, r, "failover", "unplanned", groupName))
	b.must(b.site.Call(b.ctx, prod, nil, "failover", "commit", groupName))
	for i := range blocks {
		b.put(r.Export.Disks[0], bytes.Repeat([]byte{content}, 4096), i%16*4096)
	}
	b.wait(prod, "the writes to be stored", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if g.GetCommitted().GetLsn() < r.Promotion.Position.Lsn+blocks {
			return fmt.Errorf("stored up to %v", g.GetCommitted())
		}
		return nil
	})
}

// restoreAndProduce restores the secondary while the source is off, and fails over, which uses
// the number of epoch 2 again.
func (b *bed) restoreAndProduce(blocks uint64) {
	b.Helper()
	b.must(b.site.Source.Stop(patience))
	b.whileSecondaryIsOff(putDataDirBack)
	b.inStateAt(b.site.Targets[0], "Protected")
	b.produce(blocks, 'z')
	b.must(b.site.Source.Start())
	b.fenced()
}

func TestBranchOfAForgottenEpoch(t *testing.T) {
	b := newBed(t)
	first := b.safe()
	src, prod := b.site.Source, b.site.Targets[0]
	b.whileSecondaryIsOff(keepDataDir)
	b.inStateAt(prod, "Protected")
	b.must(b.site.Call(b.ctx, prod, nil, "resync", groupName, "--wait"))
	b.writable(2)
	b.must(b.site.Call(b.ctx, src, nil, "group", "pause", groupName))
	b.put(b.source(b.disks[0].Name), bytes.Repeat([]byte{'a'}, 4096), 0)
	b.produce(0, 0)
	b.must(b.site.Call(b.ctx, prod, nil, "reverse", groupName, "--wait"))
	list := &adminv1.ListBranchesResponse{}
	b.must(b.site.Call(b.ctx, src, list, "branch", "list", groupName))
	if len(list.Branches) != 1 || list.Branches[0].Epoch != 2 {
		t.Fatalf("branches %v, want one of epoch 2", list.Branches)
	}
	branch := list.Branches[0]
	b.must(b.site.Call(b.ctx, prod, nil, "failover", "test", groupName, "--branch", branch.Id))

	b.restoreAndProduce(branch.HeadLsn - uint64(first.LSN))
	b.refusal(prod, "different writes have since been stored", "failover", "test", groupName, "--branch", branch.Id)
}

func TestReceiptOfAForgottenEpoch(t *testing.T) {
	b := newBed(t)
	b.safe()
	prod := b.site.Targets[0]
	b.whileSecondaryIsOff(keepDataDir)
	b.inStateAt(prod, "Protected")
	b.produce(2, 'a')
	b.must(b.site.Call(b.ctx, prod, nil, "reverse", groupName, "--wait"))

	b.restoreAndProduce(4)
	b.must(b.site.Call(b.ctx, prod, nil, "reverse", groupName, "--wait"))
	r := &adminv1.GetLossReceiptResponse{}
	b.must(b.site.Call(b.ctx, prod, r, "failover", "receipt", groupName))
	if r.Receipt.Complete || r.Receipt.Branch == "" {
		t.Errorf("two writes are lost, and the receipt is complete or names no branch: %v", r.Receipt)
	}
}
