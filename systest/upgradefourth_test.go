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
// records is in cmd/redoubt, beside the simulated server. Those named TestOldRelease build that
// version, because a stored site (see stored_test.go) cannot hold what they check.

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
	b.awaitLateTakeover(second)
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
	c, err := nbdclient.Dial(b.ctx, nbdclient.Options{Socket: home.Socket, Export: home.Export})
	b.must(err)
	b.checkWrites(c, true)
	b.must(c.Close())
}

// awaitLateTakeover waits for a standby that has just started, and so gives the serving node 30 seconds to start too.
func (b *bed) awaitLateTakeover(standby *site.Node) {
	b.Helper()
	_, err := b.site.Wait(b.ctx, standby, 2*patience, "the takeover", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if g.GetProduction().GetNode() != standby.Name {
			return errors.New(g.GetProduction().String())
		}
		return nil
	})
	b.must(err)
}

func (u *upgrade) archiveStatus() *adminv1.GetArchiveResponse {
	u.Helper()
	r := &adminv1.GetArchiveResponse{}
	u.must(u.site.Call(u.ctx, u.site.Targets[0], r, "archive", "status", groupName))
	return r
}

// archiveBySchedule sets up an archive with tiers in a new folder, and waits for its first point.
func (u *upgrade) archiveBySchedule(folder string) {
	u.Helper()
	policy := filepath.Join(u.dir, "policy.yaml")
	u.must(os.WriteFile(policy, []byte("name: vault\narchive: {keep_daily: 2, keep_weekly: 2, keep_monthly: 3}\n"), 0o600))
	u.must(os.Mkdir(folder, 0o700))
	for _, args := range [][]string{{"key", "verify", "--key", u.site.RecoveryKey()}, {"policy", "put", policy}, {"archive", "setup", "--bucket", folder}} {
		u.must(u.site.Call(u.ctx, u.site.Targets[0], nil, args...))
	}
	u.eventually("an archived point", func() bool { return len(u.archiveStatus().Points) > 0 })
}

// judgeArchived restores a point with only the folder and the recovery key, and compares it with the model.
func (u *upgrade) judgeArchived(folder string, p redoubt.Position) {
	u.Helper()
	dir := u.TempDir()
	_, err := u.site.Run(u.ctx, "archive", "restore", groupName, "--at", p.String(), "--to", dir, "--bucket", folder, "--key", u.site.RecoveryKey())
	u.must(errors.Join(err, u.state.Seek(p)))
	for _, d := range u.disks {
		u.must(u.state.Judge(d.ID, filepath.Join(dir, d.Name+".img")))
	}
}

// A stored site cannot have an archived point that is still locked, or today's place in the schedule.
func TestOldReleaseKeepsAFolderArchive(t *testing.T) {
	u := newUpgrade(t, "0.4.0")
	folder := filepath.Join(u.dir, "archive")
	u.change(50)
	first := u.safe()
	u.archiveBySchedule(folder)
	monthly := u.archiveStatus().Points[0]
	if monthly.Point != first.String() || time.Until(monthly.LockedUntil.AsTime()) < 60*24*time.Hour {
		t.Fatalf("the schedule has archived %v, want %s for three months", monthly, first)
	}

	u.restartUpgraded()
	u.resumeWrites()
	u.change(50)
	last := u.safe()
	u.must(u.site.Call(u.ctx, u.site.Targets[0], nil, "archive", "now", groupName, "--at", last.String(), "--keep", "2d", "--wait"))

	after := u.archiveStatus()
	if !slices.ContainsFunc(after.Points, func(p *adminv1.ArchivedPoint) bool { return equalMessages(p, monthly) }) {
		t.Errorf("the archive has the points %v, want %v among them", after.Points, monthly)
	}
	if sameDay := time.Now().UTC().Day() == monthly.Time.AsTime().Day(); sameDay && len(after.Points) != 2 {
		t.Errorf("the schedule has forgotten today's point: %v", after.Points)
	}
	explained, err := u.site.Run(u.ctx, "--socket", u.site.Targets[0].AdminSocket(), "policy", "show", "vault")
	u.must(errors.Join(err, missingWords(explained, "keep_monthly: 3")))
	u.judgeArchived(folder, first)
	u.judgeArchived(folder, last)
}

// The guest's last changes are only in the bitmap that QEMU stores when the VM is shut down.
func TestOldReleaseKeepsStoredBitmaps(t *testing.T) {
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
