package systest

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
)

// abroad is a bed whose production is at a master target.
type abroad struct {
	*bed
	prod, peer *site.Node
	blocks     uint64 // that store has written
}

func newAbroad(t *testing.T) *abroad {
	b := newBed(t)
	b.change(20)
	b.failover(b.site.Targets[0], b.safe())
	return &abroad{bed: b, prod: b.site.Targets[0], peer: b.site.Targets[1]}
}

// reversed commits the failover, and has the old primary follow.
func (b *abroad) reversed() *abroad {
	b.fenced()
	b.must(b.site.Call(b.ctx, b.prod, nil, "failover", "commit", groupName))
	b.must(b.site.Call(b.ctx, b.prod, nil, "reverse", groupName, "--wait"))
	return b
}

// served waits until n serves the group and no job runs, and returns disk a.
func (b *abroad) served(n *site.Node) *adminv1.Disk {
	b.Helper()
	return disk(b.T, b.wait(n, "the disks", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if len(g.GetDisks()) == 0 || g.Disks[0].Socket == "" || g.Job != nil {
			return fmt.Errorf("job %v, health %v", g.GetJob(), g.GetHealth())
		}
		return nil
	}).Disks, "a")
}

// store writes n new blocks, waits until they are stored, and at the old primary if
// that follows, and returns the hash of the disk.
func (b *abroad) store(n int) string {
	b.Helper()
	x := b.served(b.prod)
	for range n {
		b.blocks++
		b.put(x, bytes.Repeat([]byte{byte(b.blocks)}, 4096), b.blocks*4096)
	}
	b.wait(b.prod, "the writes to be safe", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		head, r := g.GetHead().GetLsn(), g.GetReverse()
		if g.GetCommitted().GetLsn() < head || r != nil && b.site.Source.Alive() && r.GetCommitted().GetLsn() < head {
			return fmt.Errorf("head %d, stored %v, reverse %v", head, g.GetCommitted(), r)
		}
		return nil
	})
	return b.hash(x)
}

// offline changes the data_dir of the nodes while none of them runs.
func (b *abroad) offline(do func(dir string) error, nodes ...*site.Node) {
	b.Helper()
	for _, n := range nodes {
		n.Kill()
		b.must(do(filepath.Join(n.Dir, "data")))
	}
	for _, n := range nodes {
		b.must(n.Start())
	}
}

func keepDataDir(dir string) error {
	return exec.Command("cp", "-a", "--sparse=always", dir, dir+".old").Run()
}

func putDataDirBack(dir string) error {
	return errors.Join(os.RemoveAll(dir), os.Rename(dir+".old", dir))
}

// critical waits until n gives a critical reason with these words in its text or hint.
func (b *abroad) critical(n *site.Node, words string) *adminv1.Group {
	b.Helper()
	return b.wait(n, fmt.Sprintf("%q at %s", words, n.Name), func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		for _, r := range g.GetHealth().GetReasons() {
			if r.Level == "Critical" && strings.Contains(r.Text+r.Hint, words) {
				return nil
			}
		}
		return fmt.Errorf("health %v", g.GetHealth())
	})
}

// goesOnAt fails over to n, whose disk must have the hash then.
func (b *abroad) goesOnAt(n *site.Node, want string) {
	b.Helper()
	b.must(b.site.Call(b.ctx, n, nil, "failover", "unplanned", groupName))
	if b.prod = n; b.hash(b.served(n)) != want {
		b.Fatalf("%s does not serve what was stored", n.Name)
	}
}

// comesHome fails back; the source's disk must have the hash then.
func (b *abroad) comesHome(want string) {
	b.Helper()
	b.must(b.site.Call(b.ctx, b.prod, nil, "reverse", groupName, "--wait"))
	b.must(b.site.Call(b.ctx, b.prod, nil, "failback", groupName))
	if b.hash(b.served(b.site.Source)) != want {
		b.Fatal("the source does not have what production had")
	}
}

// The node dies before the commit: the advice keeps what is stored of its writes.
func TestProductionLostBeforeTheCommit(t *testing.T) {
	b := newAbroad(t)
	want := b.store(5)
	b.prod.Kill()
	const advice = "redoubt failover commit g`, then `redoubt failover unplanned g"
	b.critical(b.peer, advice)
	b.must(b.site.Call(b.ctx, b.peer, nil, "failover", "commit", groupName))
	b.critical(b.peer, "is lost, run `redoubt failover unplanned g")
	b.goesOnAt(b.peer, want)
}

// A node that answers and lacks its production is known for that at the others.
func TestProductionMissedAtAnotherNode(t *testing.T) {
	b := newAbroad(t)
	want := b.store(5)
	b.offline(func(dir string) error { return os.RemoveAll(filepath.Join(dir, "exports")) }, b.prod)
	b.critical(b.peer, "mounted")
	b.refused(b.peer, "commit g, then", "failover", "unplanned", groupName)
	b.must(b.site.Call(b.ctx, b.peer, nil, "failover", "commit", groupName))
	b.goesOnAt(b.peer, want)
}

// I2: an older copy of production is not served.
func TestProductionOlderThanStored(t *testing.T) {
	b := newAbroad(t).reversed()
	b.store(5)
	b.offline(keepDataDir, b.prod)
	want := b.store(5)
	b.offline(putDataDirBack, b.prod)
	if g := b.critical(b.prod, "older copy"); g.Disks[0].Socket != "" {
		t.Fatal("it is served")
	}
	b.critical(b.peer, "older copy")
	b.goesOnAt(b.prod, want)
	b.comesHome(b.store(10))
}

// All nodes are put back, so only the old primary knows of later writes. They are saved as a branch.
func TestProductionOlderThanTheOldPrimary(t *testing.T) {
	b := newAbroad(t).reversed()
	b.store(5)
	b.offline(keepDataDir, b.site.Targets...)
	lost := b.store(5)

	// It cannot be asked: production goes on beyond its last LSN, and forgets nothing
	// at a restart.
	b.site.Source.Kill()
	b.offline(putDataDirBack, b.site.Targets...)
	want := b.store(10)
	b.prod.Kill()
	b.must(b.prod.Start())
	b.must(b.site.Source.Start())
	b.served(b.prod)
	b.must(b.site.Call(b.ctx, b.prod, nil, "reverse", groupName, "--wait"))
	b.keptAsBranch(lost)
	b.comesHome(want)
}

// keptAsBranch fails unless the source has a branch in which disk a has the hash.
func (b *abroad) keptAsBranch(want string) {
	b.Helper()
	list := &adminv1.ListBranchesResponse{}
	b.must(b.site.Call(b.ctx, b.site.Source, list, "branch", "list", groupName))
	for _, branch := range list.Branches {
		r := &adminv1.TestFailoverResponse{}
		b.must(b.site.Call(b.ctx, b.prod, r, "failover", "test", groupName, "--branch", branch.Id))
		got := b.hash(disk(b.T, r.GetExport().GetDisks(), "a"))
		b.must(b.site.Call(b.ctx, b.prod, nil, "failover", "cleanup", groupName, r.Export.Id))
		if got == want {
			return
		}
	}
	b.Fatalf("the overwritten writes are in none of the branches %v", list.Branches)
}

// The host is restored from a snapshot and makes as many writes as it has lost, while the secondary
// is off. Its journal then ends at the very LSN at which the failover begins.
func TestRestoredHostIsNotTakenForEqual(t *testing.T) {
	b := &abroad{bed: newBed(t)}
	host := b.site.Source
	copyImages := func(from, to string) (err error) {
		for _, d := range b.disks {
			image := filepath.Join(b.dir, d.Name)
			err = errors.Join(err, exec.Command("cp", "-a", "--sparse=always", image+from, image+to).Run())
		}
		return err
	}
	b.settled()
	b.offline(func(dir string) error { return errors.Join(keepDataDir(dir), copyImages("", ".old")) }, host)
	b.prod = host
	want := b.store(3)

	for _, n := range b.site.Targets {
		n.Kill()
	}
	b.offline(func(dir string) error { return errors.Join(putDataDirBack(dir), copyImages(".old", "")) }, host)
	x := b.served(host)
	for i := range uint64(3) {
		b.put(x, bytes.Repeat([]byte{'x'}, 4096), (100+i)*4096)
	}
	lost := b.hash(x)
	host.Kill()
	for _, n := range b.site.Targets {
		b.must(n.Start())
	}
	b.wait(b.site.Targets[0], "the group", func(*adminv1.GetStatusResponse, *adminv1.Group) error { return nil })
	b.goesOnAt(b.site.Targets[0], want)
	b.must(b.site.Call(b.ctx, b.prod, nil, "failover", "commit", groupName))
	b.must(host.Start())
	b.must(b.site.Call(b.ctx, b.prod, nil, "reverse", groupName, "--wait"))
	if log, err := os.ReadFile(filepath.Join(host.Dir, "log")); err != nil || !bytes.Contains(log, []byte("cannot confirm that the writes on this host match the production disks")) {
		t.Errorf("the difference was not found when reverse replication began: %v", err)
	}
	b.keptAsBranch(lost)
	b.comesHome(want)
}

// The older copy has used LSNs again that the old primary has, and is lost before they
// meet. The node that takes over cannot know that from their numbers.
func TestOlderProductionIsLostToo(t *testing.T) {
	for name, again := range map[string]int{"as many writes": 5, "more writes": 10} {
		t.Run(name, func(t *testing.T) {
			b := newAbroad(t).reversed()
			b.store(5)
			b.offline(keepDataDir, b.site.Targets...)
			b.store(5)
			b.site.Source.Kill()
			b.offline(putDataDirBack, b.site.Targets...)
			want := b.store(again)
			b.prod.Kill()
			b.critical(b.peer, "is lost, run `redoubt failover unplanned g")
			b.goesOnAt(b.peer, want)
			b.must(b.site.Source.Start())
			b.comesHome(want)
		})
	}
}
