package systest

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/oracle"
)

// released is the commit whose sites are upgraded without a stop.
const released = "8d06217f"

// A site of the released version is upgraded node by node while its disks are written
// to, in either order: no write fails, and what was there before is there afterwards.
func TestUpgrade(t *testing.T) {
	old := buildReleased(t)

	t.Run("targets first", func(t *testing.T) {
		u := newUpgrade(t, old)
		kept := u.past()
		stop := u.background()
		u.install("redoubtd")
		for _, n := range append(u.site.Targets[:3:3], u.site.Source) {
			u.node(n)
		}
		u.must(stop())
		u.check(kept) // with the released command
		u.install("redoubt")
		u.check(kept)

		prod := u.site.Targets[1]
		point := u.planned(prod, u.background())
		u.judge(u.exported(prod), point)
		u.must(u.site.Call(u.ctx, prod, nil, "failover", "commit", groupName))
		u.must(u.site.Call(u.ctx, prod, nil, "failback", groupName))
		u.writable(3)
		u.judge(u.exported(u.site.Source), point)
		u.check(kept)
	})

	// The released source leaves writes that only its journal has.
	t.Run("after a kill", func(t *testing.T) {
		u := newUpgrade(t, old)
		u.killUnderLoad(200)
		u.install("redoubtd")
		u.restartSource()
		u.anchor()
		u.judgeSource()
		u.judgePoint(u.site.Targets[0], u.safe())
		if u.said("journal replayed") == 0 {
			t.Fatal("the journal had no unapplied write")
		}
	})

	// Old nodes take nothing from a relay: it is used when the last of them is new.
	t.Run("relay first", func(t *testing.T) {
		u := newUpgrade(t, old)
		u.install("redoubt")
		u.install("redoubtd")
		relay, err := u.site.NewRelay(u.ctx, "relay1")
		u.must(err)
		t.Cleanup(func() { relay.Kill() })
		u.must(errors.Join(relay.Start(), u.site.UseRelays(relay)))
		first, stop := u.safe(), u.background()
		for _, n := range append([]*site.Node{u.site.Source}, u.site.Targets...) {
			u.node(n)
		}
		u.must(stop())
		u.shipsTo(relay)
		u.change(20)
		u.unbroken(first.LSN, 3)
	})

	// The source is lost while two nodes are old, and comes back to a site that is new.
	t.Run("source first", func(t *testing.T) {
		u := newUpgrade(t, old)
		u.install("redoubt")
		kept := u.past()
		stop := u.background()
		u.install("redoubtd")
		u.node(u.site.Source)
		u.node(u.site.Targets[0])
		u.must(stop())
		u.check(kept)

		last := u.safe()
		u.killUnderLoad(50)
		prod := u.site.Targets[2]
		up := u.failover(prod, last)
		relay := u.use(2, up)
		u.overwrite(relay, 100)
		u.node(u.site.Targets[1])
		u.node(prod)
		u.served(up)
		relay.Resume()
		u.overwrite(relay, 100)
		u.must(u.site.Source.Start())
		u.fenced()
		u.must(u.site.Call(u.ctx, prod, nil, "failover", "commit", groupName))
		u.reverse(prod)
		u.wait(prod, "the old primary in sync", inSync)
		u.must(u.site.Call(u.ctx, prod, nil, "failback", groupName))
		u.writable(3)
		u.judge(u.exported(u.site.Source), redoubt.Position{Epoch: 2, LSN: u.model.Head(2)})
		u.check(kept)
	})
}

// buildReleased makes the programs of the released commit.
func buildReleased(t *testing.T) (dir string) {
	t.Helper()
	if out, err := exec.Command("git", "cat-file", "-e", released+"^{commit}").CombinedOutput(); err != nil {
		t.Skipf("the git history here lacks the released commit %s (git fetch --unshallow): %v %s", released, err, out)
	}
	src, dir := t.TempDir(), t.TempDir()
	const script = `git -C "$(git rev-parse --show-toplevel)" archive "$0" | tar x -C "$1" && cd "$1" && go build -trimpath -ldflags=-w -o "$2" ./cmd/redoubt ./cmd/redoubtd`
	if out, err := exec.Command("bash", "-o", "pipefail", "-c", script, released, src, dir).CombinedOutput(); err != nil {
		t.Fatalf("build of %s: %v\n%s", released, err, out)
	}
	return dir
}

// upgrade is a site that begins with the released programs.
type upgrade struct {
	*bed
	bin string // what the site runs
}

func newUpgrade(t *testing.T, old string) *upgrade {
	t.Helper()
	bin := t.TempDir()
	if err := os.CopyFS(bin, os.DirFS(old)); err != nil {
		t.Fatal(err)
	}
	return &upgrade{newBedOf(t, site.Options{BinDir: bin}), bin}
}

// install puts the new program in the place of the old one, as package managers do.
func (u *upgrade) install(program string) {
	u.Helper()
	path := filepath.Join(u.bin, program)
	u.must(site.CopyFile(u.ctx, filepath.Join(binDir, program), path+".new"))
	u.must(errors.Join(os.Chmod(path+".new", 0o755), os.Rename(path+".new", path)))
}

// node has the new program take over a node, and waits until it does its part.
func (u *upgrade) node(n *site.Node) {
	u.Helper()
	ready := func() int {
		log, err := os.ReadFile(n.LogPath())
		u.must(err)
		return strings.Count(string(log), "redoubtd is ready")
	}
	before := ready()
	u.must(n.Signal(reloadSignal))
	u.until(func() bool { u.must(n.Check()); return ready() > before })
	if n != u.site.Source {
		u.whole(n)
	}
	if u.site.Source.Alive() {
		u.committed(u.head().LSN + 1)
	}
}

// keepsake is what the released version has stored.
type keepsake struct {
	point redoubt.Position // under a hold
	mark  redoubt.Position // of a bookmark
	open  *adminv1.Export  // of point
}

// past makes a past for the site.
func (u *upgrade) past() (k keepsake) {
	u.Helper()
	n := u.site.Targets[0]
	u.change(200)
	k.point = u.safe()
	u.must(u.site.Call(u.ctx, n, nil, "retention", "hold", groupName, "audit", k.point.String(), "--until", time.Now().Add(240*time.Hour).Format(time.RFC3339)))
	r := &adminv1.TestFailoverResponse{}
	u.must(u.site.Call(u.ctx, n, r, "failover", "test", groupName, "--at", k.point.String()))
	k.open = r.Export
	u.change(100)
	k.mark = u.safe()
	u.must(u.site.Call(u.ctx, u.site.Source, nil, "bookmark", groupName, "before"))
	drift, err := u.relay.Anchor(func() (redoubt.LSN, error) {
		_, g, err := u.site.Status(u.ctx, u.site.Source)
		return redoubt.LSN(g.GetHead().GetLsn()), err
	})
	if u.must(err); drift != 1 {
		u.Fatalf("a bookmark took %d LSNs", drift)
	}
	return k
}

// check holds what the site has of its past against the model.
func (u *upgrade) check(k keepsake) {
	u.Helper()
	u.served(k.open.Disks)
	u.judge(k.open.Disks, k.point)
	n := u.site.Targets[0]
	r := &adminv1.TestFailoverResponse{}
	u.must(u.site.Call(u.ctx, n, r, "failover", "test", groupName, "--at", "bookmark:before"))
	u.judge(r.Export.Disks, k.mark)
	u.must(u.site.Call(u.ctx, n, nil, "failover", "cleanup", groupName, r.Export.Id))
	u.judgePoint(u.site.Targets[1], k.point)
	u.refused(n, "hold audit", "group", "unprotect", groupName, "--delete-points")
	u.refused(n, "2 active nodes would be left", "node", "drain", "t2")
}

// served waits until an export is open again after its node's restart.
func (u *upgrade) served(disks []*adminv1.Disk) {
	u.Helper()
	u.until(func() bool {
		c, err := oracle.Dial(u.ctx, disks[0].Socket, disks[0].Export)
		return err == nil && c.Close() == nil
	})
}

// exported returns the group's disks at a node.
func (u *upgrade) exported(n *site.Node) []*adminv1.Disk {
	u.Helper()
	_, g, err := u.site.Status(u.ctx, n)
	u.must(err)
	return g.Disks
}
