package systest

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/disk/nbdclient"
	"github.com/redoubt-dr/redoubt/systest/virt"
)

// These tests cover what version 0.4.0 was the first to store. The test of a protected server's
// records is in cmd/redoubt, beside the simulated server.

// Each version takes production over from the other, and loses no flushed write.
func TestUpgradeKeepsProduction(t *testing.T) {
	bin := installRelease(t, lastRelease(t))
	b := newProductionBed(t, site.Options{BinDir: bin})
	u := &upgrade{b.bed, bin}
	b.must(b.site.Call(b.ctx, b.prod, nil, "failover", "commit", groupName))
	takeOver := func(standby *site.Node) {
		t.Helper()
		c := b.awaitTakeover(standby)
		for _, w := range b.writers {
			w.stop.Store(true)
			<-w.done
		}
		if b.prod != standby {
			t.Fatalf("%s has taken over instead of the standby %s", b.prod.Name, standby.Name)
		}
		b.checkWrites(c, false)
		b.must(c.Close())
	}

	// The new program replays a standby's log that the released one wrote.
	b.startWriters(b.prod)
	first, second := b.prod, b.awaitStandby()
	u.install("redoubtd")
	b.awaitWrites()
	first.Kill()
	second.Kill()
	b.must(second.Start())
	// A standby that has just started gives the serving node 30 seconds to start too.
	_, err := b.site.Wait(b.ctx, second, 2*patience, "the takeover", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if g.GetProduction().GetNode() != second.Name {
			return errors.New(g.GetProduction().String())
		}
		return nil
	})
	b.must(err)
	takeOver(second)

	// The third node, which is still old, is the only one that can become the standby.
	b.startWriters(b.prod)
	b.wait(b.prod, "a standby", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if name := g.GetProduction().GetStandby(); name == "" || name == first.Name {
			return errors.New("there is none")
		}
		return nil
	})
	b.must(first.Start())
	third := b.awaitStandby()
	if third == first {
		t.Fatalf("the standby is %s, which is upgraded", third.Name)
	}
	b.awaitWrites()
	second.Kill()
	takeOver(third)

	// A client of another node outlasts the upgrade of the serving one.
	b.must(second.Start())
	b.startWriters(first)
	b.awaitStandby()
	u.reload(third)
	b.awaitWrites()
	b.stopWriters()
	u.reload(b.site.Source)
	u.install("redoubt")

	c := b.connect(first)
	b.checkWrites(c, true)
	b.must(c.Close())
	b.must(b.site.Call(b.ctx, first, nil, "failback", groupName, "--all-steps"))
	home := b.served(b.site.Source)
	c, err = nbdclient.Dial(b.ctx, nbdclient.Options{Socket: home.Socket, Export: home.Export})
	b.must(err)
	b.checkWrites(c, true)
	b.must(c.Close())
}

func TestUpgradeFourthReleaseKeepsAFolderArchive(t *testing.T) {
	u := newUpgrade(t, "0.4.0")
	folder, policy := u.TempDir(), filepath.Join(u.dir, "policy.yaml")
	call := func(args ...string) { t.Helper(); u.must(u.site.Call(u.ctx, u.site.Targets[0], nil, args...)) }
	status := func() *adminv1.GetArchiveResponse {
		r := &adminv1.GetArchiveResponse{}
		u.must(u.site.Call(u.ctx, u.site.Targets[0], r, "archive", "status", groupName))
		return r
	}
	u.change(50)
	first := u.safe()
	call("key", "verify", "--key", u.site.RecoveryKey())
	u.must(os.WriteFile(policy, []byte("name: vault\narchive: {keep_daily: 2, keep_weekly: 2, keep_monthly: 3}\n"), 0o600))
	call("policy", "put", policy)
	call("archive", "setup", "--bucket", folder)
	u.until(func() bool { return len(status().Points) > 0 })
	before := status()
	monthly := before.Points[0]
	if monthly.Point != first.String() || time.Until(monthly.LockedUntil.AsTime()) < 60*24*time.Hour {
		t.Fatalf("the schedule has archived %v, want %s for three months", monthly, first)
	}

	stop := u.steadyLoad()
	u.install("redoubtd")
	for _, n := range append(u.site.Targets[:3:3], u.site.Source) {
		u.node(n)
	}
	u.install("redoubt")
	u.must(stop())
	last := u.safe()
	call("archive", "now", groupName, "--at", last.String(), "--keep", "2d", "--wait")

	after := status()
	if !slices.ContainsFunc(after.Points, func(p *adminv1.ArchivedPoint) bool { return equalMessages(p, monthly) }) {
		t.Errorf("the archive has the points %v, want %v among them", after.Points, monthly)
	}
	if sameDay := time.Now().UTC().Day() == monthly.Time.AsTime().Day(); sameDay && len(after.Points) != 2 {
		t.Errorf("the schedule has forgotten today's point: %v", after.Points)
	}
	explained, err := u.site.Run(u.ctx, "--socket", u.site.Targets[0].AdminSocket(), "policy", "show", "vault")
	u.must(errors.Join(err, missingWords(explained, "keep_monthly: 3")))
	for _, p := range []redoubt.Position{first, last} {
		dir := u.TempDir()
		_, err := u.site.Run(u.ctx, "archive", "restore", groupName, "--at", p.String(), "--to", dir, "--bucket", folder, "--key", u.site.RecoveryKey())
		u.must(errors.Join(err, u.state.Seek(p)))
		for _, d := range u.disks {
			u.must(u.state.Judge(d.ID, filepath.Join(dir, d.Name+".img")))
		}
	}
}

// The guest's last changes are only in the bitmap that QEMU stores when the VM is shut down.
func TestUpgradeFourthReleaseKeepsStoredBitmaps(t *testing.T) {
	bin := installRelease(t, "0.4.0")
	b := newCaptureBedWith(t, bin, 1, virt.Options{})
	b.protectWithData("qcow2", "qcow2")
	b.on(b.at, "group", "set", vmName, "capture.interval=1h")
	b.changeData()
	b.must(errors.Join(b.at.daemon.Stop(patience), b.node.daemon.Stop(patience)))
	b.shutDown()
	if info := b.at.Run("qemu-img", "info", b.data[0].Path); !strings.Contains(info, "bitmaps:") {
		t.Fatalf("the image has no stored bitmap:\n%s", info)
	}

	for _, program := range []string{"redoubt", "redoubtd"} {
		b.must(installProgram(b.ctx, filepath.Join(binDir, program), bin))
	}
	b.startDaemon(b.node)
	b.startDaemon(b.at)
	b.at.Virsh("start", vmName)
	b.runsAt(b.at)
	b.at.Until("a point after the upgrade", func() error { _, err := b.try(b.at, "bookmark", vmName, "after"); return err })
	b.readOnlyChanges("the upgrade")
}
