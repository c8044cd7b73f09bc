package systest

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
)

// forget deletes the group's points and takes it out of the catalog.
func (b *bed) forget(n *site.Node) {
	b.Helper()
	b.must(b.site.Call(b.ctx, n, nil, "group", "unprotect", groupName, "--delete-points"))
	b.until(func() bool { return b.site.Call(b.ctx, n, nil, "group", "forget", groupName) == nil })
}

// A group that the secondary has forgotten is writable, and protected again by one
// command at its source.
func TestForgottenGroupIsProtectedAgain(t *testing.T) {
	b := newBed(t)
	src, tgt := b.site.Source, b.site.Targets[1]
	b.change(100)
	b.safe()
	b.forget(tgt)
	b.inStateAt(src, "Unprotected")
	src.Kill()
	b.must(src.Start())
	b.inStateAt(src, "Unprotected")
	b.relay.Resume()
	b.change(100)

	b.must(b.site.Call(b.ctx, src, nil, "group", "protect", groupName))
	b.inStateAt(src, "Protected")
	b.inStateAt(tgt, "Protected")
	b.equalSites(tgt)

	src.Kill() // and it does not hear of the next time
	b.forget(tgt)
	b.must(src.Start())
	b.inStateAt(src, "Protected")
	b.relay.Resume()
	b.change(100)
	b.inStateAt(tgt, "Protected")
	b.equalSites(tgt)
}

// Production has moved to a secondary that is then lost with all its nodes. The old
// primary is read-only and says what leads out of it: a word of the operator.
func TestSiteIsLostAfterAFailover(t *testing.T) {
	b := newBed(t)
	src := b.site.Source
	b.change(100)
	prod := b.site.Targets[0]
	b.failover(prod, b.safe())
	b.must(b.site.Call(b.ctx, prod, nil, "failover", "commit", groupName))
	b.fenced()
	for _, n := range b.site.Targets {
		n.Kill()
		b.must(os.RemoveAll(filepath.Join(n.Dir, "data")))
	}
	for _, n := range b.site.Targets {
		b.must(n.Start())
	}
	b.healthIs(src, "Critical", "refused")
	b.fenced()

	r := &adminv1.ProtectGroupResponse{}
	b.must(b.site.Call(b.ctx, src, r, "group", "protect", groupName))
	b.inStateAt(src, "Protected")
	b.inStateAt(prod, "Protected")
	g := b.sourceGroup()
	b.writable(redoubt.Epoch(g.GetEpoch()))
	b.relay.Resume()
	b.change(100)
	b.equalSites(prod)
}

// Production has moved to the secondary, which then burns: the old primary has the last
// copy, and its own advice leads to a host that writes. When the secondary comes back
// after all, there is one writer.
func TestLastCopyIsAtTheOldPrimary(t *testing.T) {
	b := newBed(t)
	src, prod := b.site.Source, b.site.Targets[0]
	b.change(100)
	point := b.planned(prod, b.background())
	b.must(b.site.Call(b.ctx, prod, nil, "failover", "commit", groupName))
	b.wait(prod, "the old primary in sync", inSync)
	for _, n := range b.site.Targets {
		n.Kill()
	}
	err := b.site.Call(b.ctx, src, nil, "group", "unprotect", "--alone", groupName)
	if err == nil {
		t.Fatal("a replica became a writer without a word")
	}
	_, typed, ok := strings.Cut(err.Error(), "stop redoubtd, run ")
	typed, _, also := strings.Cut(typed, ", and start redoubtd")
	if !ok || !also {
		t.Fatalf("no way out: %v", err)
	}
	b.must(src.Stop(time.Minute))
	if out, err := exec.Command("sh", "-c", typed).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v %s", typed, err, out)
	}
	b.must(src.Start())
	g := b.wait(src, "the source to write", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if g == nil || g.GetReadOnly() || len(g.Disks) != len(b.disks) {
			return fmt.Errorf("%v", g)
		}
		return nil
	})
	b.judge(g.Disks, point)
	b.put(disk(t, g.Disks, b.disks[0].Name), bytes.Repeat([]byte{7}, 4096), 0)

	for _, n := range b.site.Targets {
		b.must(n.Start())
	}
	b.fenced()
	b.wait(prod, "the old primary in sync", inSync)
	b.must(b.site.Call(b.ctx, prod, nil, "failback", groupName))
	b.writable(3)
	b.judge(b.sourceGroup().Disks, point)
}
