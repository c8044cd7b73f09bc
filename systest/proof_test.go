package systest

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

const proofDisk = 4 << 20

func newSmallBed(t *testing.T) *bed {
	t.Helper()
	return newBedWith(t, site.Options{}, oracle.DefaultMix(), redoubt.Disk{ID: 1, Name: "a", Size: proofDisk})
}

// verifiedIn waits until both sites know of a pass in the epoch that found them equal.
func (b *bed) verifiedIn(epoch uint64) {
	b.Helper()
	for _, n := range []*site.Node{b.site.Source, b.site.Targets[1]} {
		b.wait(n, "a proof at "+n.Name, func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
			v := g.GetVerify()
			if v.GetLast().GetEpoch() != epoch || v.Last.DifferingBlocks > 0 || v.FullFinished == nil || v.Suspicion != "" {
				return fmt.Errorf("%v", v)
			}
			return nil
		})
	}
}

// savedBranch returns the ID of the branch in which the source has saved blocks that differed.
func (b *bed) savedBranch() string {
	b.Helper()
	r := &adminv1.ListBranchesResponse{}
	b.must(b.site.Call(b.ctx, b.site.Source, r, "branch", "list", groupName))
	for _, branch := range r.Branches {
		if strings.Contains(branch.Id, "-differing-") {
			return branch.Id
		}
	}
	b.Fatalf("no branch has the blocks that differed: %v", r)
	return ""
}

// A flipped bit is attributed to the source, stays known, blocks a planned failover, and is
// repaired from the secondary.
func TestRepairOfTheSource(t *testing.T) {
	b := newSmallBed(t)
	b.verifiedIn(1) // nobody has asked for it
	point, target := b.settled(), b.site.Targets[0]
	b.must(b.site.Call(b.ctx, target, nil, "verify", groupName))
	again := &adminv1.VerifyStatus{}
	b.must(b.site.Call(b.ctx, target, again, "verify", groupName, "--changed"))
	if again.Last.ReadBytes != 0 {
		t.Errorf("a repeated proof read %d bytes, and nothing was written", again.Last.ReadBytes)
	}

	off := b.spoil("a", proofDisk)
	b.differing(target, 1)
	b.healthSays(target, "differs", "1 of the differing blocks were changed on the host")
	for range catalog.KeptVerifications + 1 {
		b.must(b.site.Call(b.ctx, target, nil, "verify", groupName, "--at", point.String(), "--no-wait"))
		b.until(func() bool { return !b.hashesPoint(target, point) })
	}
	b.healthIs(target, "Critical", "differs")
	b.refusal(target, "differ between the sites", "failover", "planned", groupName)

	// A write to the damaged block that is not replicated yet keeps it from being compared.
	b.must(b.site.Call(b.ctx, b.site.Source, nil, "group", "pause", groupName))
	b.inStateAt(b.site.Source, "Paused")
	b.rewriteSector(uint64(off) ^ 512)
	b.refusal(target, "cannot be compared yet", "repair", groupName)
	b.healthIs(b.site.Source, "Critical", "differs")
	b.must(b.site.Call(b.ctx, b.site.Source, nil, "group", "resume", groupName))

	b.must(b.site.Call(b.ctx, target, nil, "repair", groupName))
	b.judge(b.sourceGroup().Disks, point)
	b.savedBranch()
	b.verifiedIn(1)
	b.healthIs(target, "Normal", "")
}

// rewriteSector writes to the sector of disk a at off what it already has.
func (b *bed) rewriteSector(off uint64) {
	c, err := oracle.Dial(b.ctx, b.socket(), "a")
	b.must(err)
	defer c.Close()
	sector := make([]byte, 512)
	_, err = c.ReadAt(sector, int64(off&^511))
	b.must(err)
	b.must(c.Write(sector, off&^511, true))
}

// hashesPoint reports whether a node is computing the root of a point.
func (b *bed) hashesPoint(n *site.Node, p redoubt.Position) bool {
	c, err := admin.Dial("unix:"+n.AdminSocket(), nil)
	b.must(err)
	defer c.Close()
	r, err := c.GetVerify(b.ctx, &adminv1.GetVerifyRequest{Group: groupName, At: p.String()})
	b.must(err)
	return r.GetStatus().GetRunning()
}

// Nobody has verified, and the journals say that the sites are equal. The failback finds the
// changed byte all the same, and the old primary keeps it in a branch.
func TestFailbackIsProven(t *testing.T) {
	b := newSmallBed(t)
	point, prod := b.settled(), b.site.Targets[0]
	b.must(b.site.Source.Stop(patience))
	off := b.spoil("a", proofDisk)
	image, err := os.ReadFile(filepath.Join(b.dir, "a"))
	b.must(err)
	b.failover(prod, point)
	b.must(b.site.Call(b.ctx, prod, nil, "failover", "commit", groupName))
	b.must(b.site.Source.Start())
	b.must(b.site.Call(b.ctx, prod, nil, "reverse", groupName))
	b.must(b.site.Call(b.ctx, prod, nil, "failback", groupName))
	b.writable(3)
	b.judge(b.sourceGroup().Disks, point)
	b.verifiedIn(3)

	r := &adminv1.TestFailoverResponse{}
	b.must(b.site.Call(b.ctx, prod, r, "failover", "test", groupName, "--branch", b.savedBranch()))
	c, err := oracle.Dial(b.ctx, r.Export.Disks[0].Socket, r.Export.Disks[0].Export)
	b.must(err)
	defer c.Close()
	block := off / 4096 * 4096
	saved := make([]byte, 4096)
	_, err = c.ReadAt(saved, block)
	b.must(err)
	if !bytes.Equal(saved, image[block:][:4096]) {
		t.Error("the branch does not have the block that was overwritten")
	}
}

// Another program wrote to the old primary's image, and production wrote to the same block. The
// proof comes too late to save that block.
func TestForeignWriteIsSavedBeforeReversing(t *testing.T) {
	b := newSmallBed(t)
	point, prod := b.settled(), b.site.Targets[0]
	b.must(b.site.Source.Stop(patience))
	off := b.spoil("a", proofDisk)
	image, err := os.ReadFile(filepath.Join(b.dir, "a"))
	b.must(err)
	b.put(b.failover(prod, point)[0], bytes.Repeat([]byte{7}, 4096), uint64(off)&^4095)
	b.must(b.site.Call(b.ctx, prod, nil, "failover", "commit", groupName))
	b.must(b.site.Source.Start())
	b.must(b.site.Call(b.ctx, prod, nil, "reverse", groupName, "--wait"))
	file := filepath.Join(b.dir, "branch")
	b.must(b.site.Call(b.ctx, prod, nil, "export", "--to", file, groupName+"/a", "--branch", b.savedBranch()))
	if saved, err := os.ReadFile(file); err != nil || !bytes.Equal(saved, image) {
		t.Errorf("the branch does not have what the image had (%v)", err)
	}
}

// Production's own file is damaged. That is not copied to the old primary, and only --unproven
// goes on, with what the clients wrote.
func TestFailbackFromDamagedProduction(t *testing.T) {
	b := newSmallBed(t)
	prod := b.site.Targets[0]
	up := b.failover(prod, b.settled())
	b.must(b.site.Call(b.ctx, prod, nil, "failover", "commit", groupName))
	b.must(b.site.Call(b.ctx, prod, nil, "reverse", groupName, "--wait"))
	b.put(up[0], bytes.Repeat([]byte{7}, 4096), 0)
	want := b.hash(up[0])
	b.wait(prod, "the old primary to have the write", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if got := g.GetReverse().GetCommitted().GetLsn(); got != g.Head.Lsn || g.Committed.Lsn != got {
			return fmt.Errorf("it has %d of %d", got, g.Head.Lsn)
		}
		return nil
	})
	b.damageProduction(prod)

	b.healthSays(prod, "failed", "the files of the production disks are damaged")
	b.refusal(prod, "the files of the production disks are damaged", "failback", groupName)
	b.must(b.site.Call(b.ctx, prod, nil, "failback", groupName, "--unproven"))
	b.writable(3)
	if got := b.hash(b.source("a")); got != want {
		t.Errorf("the old primary has %s, the clients wrote %s", got, want)
	}
}

// damageProduction changes the first block in a node's file of the first production disk.
func (b *bed) damageProduction(prod *site.Node) {
	b.must(prod.Stop(patience))
	files, err := filepath.Glob(filepath.Join(prod.Dir, "data", "exports", groupName, "*", "disk-1.data"))
	if err != nil || len(files) != 1 {
		b.Fatal(files, err)
	}
	f, err := os.OpenFile(files[0], os.O_WRONLY, 0)
	b.must(err)
	_, err = f.WriteAt(bytes.Repeat([]byte{8}, 16), 100) // a single byte might equal the encrypted one
	b.must(err)
	b.must(f.Close())
	b.must(prod.Start())
}

// Reverse replication copies a corrupt block to the host, which reports that. Its hint restores the block.
func TestDamagedProductionReachesTheHost(t *testing.T) {
	b := newSmallBed(t)
	prod, host := b.site.Targets[0], b.site.Source
	point := b.settled()
	b.put(b.source("a"), bytes.Repeat([]byte{6}, 4096), 0) // The failover loses it, so the block is read from production later.
	up := b.failover(prod, point)
	b.must(b.site.Call(b.ctx, prod, nil, "failover", "commit", groupName))
	b.put(up[0], bytes.Repeat([]byte{7}, 4096), 0)
	want := b.hash(up[0])
	b.damageProduction(prod)
	b.healthSays(prod, "failed", "the files of the production disks are damaged")
	b.must(b.site.Call(b.ctx, prod, nil, "reverse", groupName))

	b.healthSays(host, "differs", "run redoubt failback g --unproven, and then redoubt repair g")
	b.refusal(prod, "the files of the production disks are damaged", "reverse", groupName, "--wait")
	b.must(b.site.Call(b.ctx, prod, nil, "failback", groupName, "--unproven"))
	b.writable(3)
	b.must(b.site.Call(b.ctx, host, nil, "repair", groupName))
	if got := b.hash(b.source("a")); got != want {
		t.Errorf("the host has %s, the clients wrote %s", got, want)
	}
}

// The first pass over a disk runs in parts. Each restart continues it and reads nothing twice.
func TestBackgroundPassContinuesAfterRestarts(t *testing.T) {
	const size = 80 << 20
	b := layBed(t, site.Options{}, oracle.DefaultMix(), redoubt.Disk{ID: 1, Name: "a", Size: size})
	b.must(os.WriteFile(filepath.Join(b.dir, "a"), bytes.Repeat([]byte{1}, size), 0o600))
	b.start()
	first := b.wait(b.site.Source, "the first part", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if v := g.GetVerify(); !v.GetBackground() || v.DoneBlocks == 0 {
			return fmt.Errorf("%v", v)
		}
		return nil
	}).Verify
	var v *adminv1.VerifyStatus
	for v.GetLast() == nil {
		b.must(b.site.Source.Stop(patience))
		b.must(b.site.Source.Start())
		v = b.wait(b.site.Source, "another part", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
			if now := g.GetVerify(); now.GetLast() == nil && now.GetDoneBlocks() <= v.GetDoneBlocks() {
				return fmt.Errorf("%v", now)
			}
			return nil
		}).Verify
	}
	if !v.Last.Started.AsTime().Equal(first.Started.AsTime()) || v.Last.ReadBytes > size || v.Last.DifferingBlocks > 0 || v.Suspicion != "" {
		t.Errorf("the pass began at %s and ended with %v", first.Started.AsTime(), v)
	}
}

// The old primary grew a disk and wrote to the new range, and the failover lost both. The way back
// erases the range, so the branch must have it.
func TestBranchOfAGrownDisk(t *testing.T) {
	b := newSmallBed(t)
	point := b.settled()
	b.must(os.Truncate(filepath.Join(b.dir, "a"), 2*proofDisk))
	b.must(b.site.Call(b.ctx, b.site.Source, nil, "disk", "grow", groupName, "a"))
	b.must(b.site.Call(b.ctx, b.site.Source, nil, "group", "pause", groupName))
	b.inStateAt(b.site.Source, "Paused")
	b.put(b.source("a"), bytes.Repeat([]byte{7}, 4096), proofDisk+4096)
	b.branchHasTheDisk(point)
}

// The range by which the disk grew already held data, which is in no journal record.
func TestBranchOfADiskGrownWithData(t *testing.T) {
	for _, replicated := range []bool{false, true} {
		t.Run(fmt.Sprint("replicated=", replicated), func(t *testing.T) {
			b := newSmallBed(t)
			point := b.settled()
			if !replicated {
				b.must(b.site.Call(b.ctx, b.site.Source, nil, "group", "pause", groupName))
				b.inStateAt(b.site.Source, "Paused")
			}
			f, err := os.OpenFile(filepath.Join(b.dir, "a"), os.O_WRONLY|os.O_APPEND, 0)
			b.must(err)
			_, err = f.Write(bytes.Repeat([]byte{6}, 1<<20))
			b.must(err)
			b.must(f.Close())
			b.must(b.site.Call(b.ctx, b.site.Source, nil, "disk", "grow", groupName, "a"))
			b.put(b.source("a"), bytes.Repeat([]byte{7}, 8192), proofDisk-4096)
			if replicated {
				b.caughtUp()
			}
			b.branchHasTheDisk(point)
		})
	}
}

// Nothing was written to the new range, and the branch has the new size all the same.
func TestBranchKeepsAGrownSize(t *testing.T) {
	b := newSmallBed(t)
	point := b.settled()
	b.must(os.Truncate(filepath.Join(b.dir, "a"), 2*proofDisk))
	b.must(b.site.Call(b.ctx, b.site.Source, nil, "group", "pause", groupName))
	b.inStateAt(b.site.Source, "Paused")
	b.must(b.site.Call(b.ctx, b.site.Source, nil, "disk", "grow", groupName, "a"))
	b.branchHasTheDisk(point)
}

// The host's state is from before the disk grew, so only the image has the unreplicated write.
func TestBranchOfADiskWhoseGrowthWasForgotten(t *testing.T) {
	b := newSmallBed(t)
	b.settled()
	backup := filepath.Join(b.dir, "backup")
	b.must(b.site.Source.Stop(patience))
	tool(b, "cp", "-a", b.groupDir(), backup)
	b.must(b.site.Source.Start())
	b.inStateAt(b.site.Source, "Protected")
	b.must(os.Truncate(filepath.Join(b.dir, "a"), 2*proofDisk))
	b.must(b.site.Call(b.ctx, b.site.Source, nil, "disk", "grow", groupName, "a"))
	b.put(b.source("a"), bytes.Repeat([]byte{6}, 4096), proofDisk)
	b.caughtUp()
	_, g, err := b.site.Status(b.ctx, b.site.Source)
	b.must(err)
	b.must(b.site.Call(b.ctx, b.site.Source, nil, "group", "pause", groupName))
	b.put(b.source("a"), bytes.Repeat([]byte{7}, 8192), proofDisk-4096)
	b.branchHasTheDisk(redoubt.Position{Epoch: 1, LSN: redoubt.LSN(g.GetCommitted().GetLsn())}, func() {
		b.must(b.site.Source.Stop(patience))
		b.must(os.RemoveAll(b.groupDir()))
		b.must(os.Rename(backup, b.groupDir()))
		b.loseJournal()
		b.must(b.site.Source.Start())
	})
}

// branchHasTheDisk fails over to the point and reverses replication. The branch must then have
// what the old primary had on its first disk.
func (b *bed) branchHasTheDisk(point redoubt.Position, beforeReversing ...func()) {
	b.Helper()
	prod, want := b.site.Targets[0], b.hash(b.source(b.disks[0].Name))
	b.must(b.site.Call(b.ctx, prod, nil, "failover", "unplanned", groupName, "--at", point.String()))
	b.must(b.site.Call(b.ctx, prod, nil, "failover", "commit", groupName))
	for _, step := range beforeReversing {
		step()
	}
	b.must(b.site.Call(b.ctx, prod, nil, "reverse", groupName, "--wait"))
	branches, opened := &adminv1.ListBranchesResponse{}, &adminv1.TestFailoverResponse{}
	b.must(b.site.Call(b.ctx, b.site.Source, branches, "branch", "list", groupName))
	if len(branches.Branches) == 0 {
		b.Fatal("the old primary has saved no branch")
	}
	b.must(b.site.Call(b.ctx, prod, opened, "failover", "test", groupName, "--branch", branches.Branches[0].Id))
	if got := b.hash(opened.Export.Disks[0]); got != want {
		b.Errorf("the branch has %s, the old primary had %s", got, want)
	}
}
