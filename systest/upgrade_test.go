package systest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

// A site of the last version in scripts/releases.txt can be upgraded while it runs.

func TestUpgradeTargetsFirst(t *testing.T) {
	newUpgrade(t, lastRelease(t)).targetsFirst()
}

func TestUpgradeAfterKill(t *testing.T) {
	newUpgrade(t, lastRelease(t)).afterKill()
}

func TestUpgradeRelayFirst(t *testing.T) {
	newUpgrade(t, lastRelease(t)).relayFirst()
}

func TestUpgradeSourceFirst(t *testing.T) {
	newUpgrade(t, lastRelease(t)).sourceFirst()
}

// targetsFirst upgrades the targets and then the source under load, and then
// fails over and back. No write may fail, and the history must survive.
func (u *upgrade) targetsFirst() {
	kept := u.makeHistory()
	stop := u.steadyLoad()
	u.install("redoubtd")
	for _, n := range append(u.site.Targets[:3:3], u.site.Source) {
		u.node(n)
	}
	u.must(stop())
	u.checkHistory(kept) // with the released CLI
	u.install("redoubt")
	u.checkHistory(kept)
	u.wait(u.site.Source, "a verification that nobody asked for", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if v := g.GetVerify(); v.GetDoneBlocks() == 0 && v.GetLast() == nil {
			return fmt.Errorf("%v", v)
		}
		return nil
	})
	// The pause after a part under load can last minutes. A restart ends it.
	u.must(u.site.Source.Stop(patience))
	u.restartSource()
	u.verifiedIn(1) // without a resynchronisation, which would begin epoch 2

	prod := u.site.Targets[1]
	point := u.planned(prod, u.background())
	u.judge(u.exported(prod), point)
	u.must(u.site.Call(u.ctx, prod, nil, "failover", "commit", groupName))
	u.must(u.site.Call(u.ctx, prod, nil, "failback", groupName))
	u.writable(3)
	u.judge(u.exported(u.site.Source), point)
	u.checkHistory(kept)
}

// afterKill kills the released source under load. The new program must
// replay the writes that are only in the old journal.
func (u *upgrade) afterKill() {
	u.killUnderLoad(200)
	u.install("redoubtd")
	u.restartSource()
	u.anchor()
	u.judgeSource()
	u.judgePoint(u.site.Targets[0], u.safe())
	if u.said("journal replayed") == 0 {
		u.Fatal("the journal had no unapplied write")
	}
}

// relayFirst adds a new relay to a released site and then upgrades the nodes.
func (u *upgrade) relayFirst() {
	u.install("redoubt")
	u.install("redoubtd")
	relay, err := u.site.NewRelay(u.ctx, "relay1")
	u.must(err)
	u.Cleanup(relay.Kill)
	u.must(errors.Join(relay.Start(), u.site.UseRelays(relay)))
	first, stop := u.safe(), u.steadyLoad()
	for _, n := range append([]*site.Node{u.site.Source}, u.site.Targets...) {
		u.node(n)
	}
	u.must(stop())
	u.shipsTo(relay)
	u.change(20)
	u.unbroken(first.LSN, 3)
}

// sourceFirst loses the upgraded source while two targets are still old, and
// fails over to one of those. The source returns to a fully upgraded site.
func (u *upgrade) sourceFirst() {
	u.install("redoubt")
	kept := u.makeHistory()
	stop := u.steadyLoad()
	u.install("redoubtd")
	u.node(u.site.Source)
	u.node(u.site.Targets[0])
	u.must(stop())
	u.checkHistory(kept)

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
	u.checkHistory(kept)
}

// upgrade is a site that starts with the programs of a release.
type upgrade struct {
	*bed
	bin string // folder of the installed programs
}

func newUpgrade(t *testing.T, version string) *upgrade {
	t.Helper()
	bin := installRelease(t, version)
	return &upgrade{newBedOf(t, site.Options{BinDir: bin}), bin}
}

// install replaces a released program with the new one, as a package manager does.
// Running daemons are not affected.
func (u *upgrade) install(program string) {
	u.Helper()
	u.must(installProgram(u.ctx, filepath.Join(binDir, program), u.bin))
	u.statusByCLI()
}

// restartUpgraded upgrades a release whose daemons cannot run beside this version's. It kills
// all of them, including the further ones, before it starts a new one.
func (u *upgrade) restartUpgraded(further ...*site.Node) {
	u.Helper()
	nodes := append(u.site.Nodes(), further...)
	for _, n := range nodes {
		n.Kill()
	}
	u.install("redoubt")
	u.install("redoubtd")
	for _, n := range nodes {
		u.must(n.Start())
	}
	for _, n := range u.site.Targets {
		u.whole(n)
	}
}

// resumeWrites lets clients write again after the source has been started.
func (u *upgrade) resumeWrites() {
	u.Helper()
	u.serving()
	u.relay.Resume()
	u.anchor()
}

// node upgrades a running node and waits until replication works again.
func (u *upgrade) node(n *site.Node) {
	u.Helper()
	u.reload(n)
	if n != u.site.Source {
		u.whole(n)
	}
	if u.site.Source.Alive() {
		u.committed(u.head().LSN + 1)
	}
	u.statusByCLI()
}

// reload makes a daemon hand over to the installed program and waits until that is ready.
func (u *upgrade) reload(n *site.Node) {
	u.Helper()
	ready := func() int {
		log, err := os.ReadFile(n.LogPath())
		u.must(err)
		return strings.Count(string(log), "redoubtd is ready")
	}
	u.until(func() bool { u.must(n.Check()); return ready() > 0 })
	before := ready()
	u.must(n.Signal(reloadSignal))
	u.until(func() bool { u.must(n.Check()); return ready() > before })

	// The old program also reports that it is ready if it could not start the new one.
	running, err := os.Stat(fmt.Sprintf("/proc/%d/exe", n.Pid()))
	u.must(err)
	installed, err := os.Stat(filepath.Join(u.bin, "redoubtd"))
	u.must(err)
	if !os.SameFile(running, installed) {
		u.Fatalf("%s still runs the old program", n.Name)
	}
}

// statusByCLI checks that the installed CLI can read the status of every running
// node, whichever of the two is newer. Site.Status does not go through the CLI.
func (u *upgrade) statusByCLI() {
	u.Helper()
	for _, n := range u.site.Nodes() {
		if !n.Alive() {
			continue
		}
		u.wait(n, "the CLI to show the group at "+n.Name, func(*adminv1.GetStatusResponse, *adminv1.Group) error {
			st := &adminv1.GetStatusResponse{}
			if err := u.site.Call(u.ctx, n, st, "status"); err != nil {
				return err
			}
			if len(st.Groups) != 1 || st.Groups[0].Id != groupName || st.Groups[0].State == "" {
				return fmt.Errorf("it shows %v", st.Groups)
			}
			return nil
		})
	}
}

// storedHistory is what the released version stored before the upgrade.
type storedHistory struct {
	point redoubt.Position // under a hold
	mark  redoubt.Position // of a bookmark
	open  *adminv1.Export  // of point
}

// makeHistory creates a point under a hold, an open export of it, and a bookmark.
func (u *upgrade) makeHistory() (k storedHistory) {
	u.Helper()
	n := u.site.Targets[0]
	u.change(200)
	k.point = u.safe()
	u.must(u.site.Call(u.ctx, n, nil, "retention", "hold", groupName, "audit", k.point.String(), "--until", time.Now().AddDate(11, 0, 0).Format(time.RFC3339)))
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

// checkHistory compares the stored history with the model.
func (u *upgrade) checkHistory(k storedHistory) {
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
