package systest

import (
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// compactUpTo prunes and compacts the first epoch until the point p is in a pack.
func (u *upgrade) compactUpTo(p redoubt.Position) {
	u.Helper()
	nodes, client := &lockBed{bed: u.bed}, u.clients()[1]
	u.eventually("the compaction of "+p.String(), func() bool {
		u.must(client.Write(noise(u.bed, 512), 0, false)) // The newest segment is not compacted.
		nodes.prune()
		_, compacted := nodes.catalog().Compacted(groupName, 1)
		return compacted >= p.LSN
	})
}

// The released version writes and prunes a history with a branch, a lock and an archive. The new
// one compacts it under load, and every point keeps its content.
func TestOldReleaseIsCompacted(t *testing.T) {
	u := newUpgrade(t, "0.4.0")
	c, nodes, folder := &cycle{bed: u.bed, epoch: 1, pace: 10 * time.Millisecond}, &lockBed{bed: u.bed}, u.TempDir()
	first := u.site.Targets[0]
	call := func(args ...string) { t.Helper(); u.must(u.site.Call(u.ctx, first, nil, args...)) }
	var pinned []redoubt.Position
	pin := func(name string) redoubt.Position {
		t.Helper()
		l := c.write(c.relay)
		c.grow(100)
		u.must(l.stop())
		c.anchorAt(u.site.Source, c.relay, false)
		p := c.head()
		u.committed(p.LSN)
		call("retention", "pin", groupName, name, p.String())
		pinned = append(pinned, p)
		return p
	}
	archive := func(p redoubt.Position) {
		t.Helper()
		call("archive", "now", groupName, "--at", p.String(), "--keep", "2d", "--wait")
	}

	call("retention", "set", groupName, "every=1s,2s=1h")
	call("key", "verify", "--key", u.site.RecoveryKey())
	call("archive", "setup", "--bucket", folder)
	archive(pin("archived"))
	fork := pin("fork")
	pin("branch")
	call("failover", "unplanned", groupName, "--at", fork.String())
	call("failover", "commit", groupName)
	call("failback", groupName, "--all-steps")
	c.settle(3, fork)
	c.anchorAt(u.site.Source, c.relay, true) // The failover has used LSNs for records that change nothing.
	pin("trunk")
	call("retention", "lock-settings", "--grace", "0s")
	call("retention", "lock", groupName, "30m", "--yes")
	pin("locked")
	nodes.callAll("target.retain", []byte(groupName))

	u.must(c.relay.Close())
	u.restartUpgraded()
	u.serving()
	c.relay = c.attach(3, u.exported(u.site.Source))
	load := c.write(c.relay)
	upgraded := c.head().LSN
	u.until(func() bool {
		nodes.prune()
		_, compacted := nodes.catalog().Compacted(groupName, 3)
		return compacted > upgraded
	})
	u.must(load.stop())
	pin("upgraded")
	nodes.prune()

	kept := &adminv1.GetRetentionResponse{}
	// A pass that has met one of the restarts is reported until the next pass, a minute later.
	for end := time.Now().Add(time.Minute + patience); ; time.Sleep(time.Second) {
		u.must(u.site.Call(u.ctx, first, kept, "retention", "show", groupName))
		if kept.Stopped == "" || time.Now().After(end) {
			break
		}
	}
	listed := &adminv1.ListPointsResponse{}
	u.must(u.site.Call(u.ctx, first, listed, "points", groupName, "--limit", "1000"))
	if kept.Stopped != "" || kept.GetLock().GetPoints() == 0 {
		t.Fatalf("pruning has stopped, or nothing is locked: %v", kept)
	}
	points := pinned
	for _, p := range listed.Points {
		if p.Position.Epoch != 2 { // The model lacks the failover's epoch, in which no client wrote.
			points = append(points, redoubt.Position{Epoch: redoubt.Epoch(p.Position.Epoch), LSN: redoubt.LSN(p.Position.Lsn)})
		}
	}
	t.Logf("the pinned points are %v, and all points %v", pinned, points)
	for i, p := range points {
		u.judgePoint(u.site.Targets[i%3], p)
	}
	archive(pinned[3]) // builds on the released version's point, and reads packs
	u.judgeArchived(folder, pinned[0])
	u.judgeArchived(folder, pinned[3])
	verdict(t, "%d segments were compacted; %d points were compared", nodes.catalog().Compaction(groupName).Segments, len(points))
}
