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

func oneNodeBed(t *testing.T) *bed {
	return newBedWith(t, site.Options{Targets: 1}, oracle.DefaultMix(), redoubt.Disk{ID: 1, Name: "a", Size: 4 << 20})
}

// noticesAre waits until the group is Normal at a daemon, with exactly these notices.
func (b *bed) noticesAre(n *site.Node, want string) {
	b.Helper()
	b.wait(n, "the notices "+want, func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		var codes []string
		for _, r := range g.GetHealth().GetNotices() {
			codes = append(codes, r.Code)
		}
		if g.GetHealth().GetLevel() != "Normal" || strings.Join(codes, " ") != want {
			return fmt.Errorf("%v", g.GetHealth())
		}
		return nil
	})
}

// A site of one node grows to three under load, and a new node is killed while it copies. Then the
// first node is lost, and the other two have every earlier point.
func TestOneNodeGrowsToThree(t *testing.T) {
	b := oneNodeBed(t)
	t1 := b.site.Targets[0]
	var points []redoubt.Position
	for range 4 {
		b.change(50)
		points = append(points, b.safe())
	}
	for _, n := range b.site.Nodes() {
		b.noticesAre(n, "one-node")
		out, err := b.site.Run(b.ctx, "--socket", n.AdminSocket(), "status")
		b.must(err)
		if !strings.Contains(out, "no redundancy") {
			t.Errorf("status at %s:\n%s", n.Name, out)
		}
	}
	b.judgePoint(t1, points[0])

	stop := b.steadyLoad()
	t2 := b.add(t1)
	points = append(points, b.head())
	t3 := b.add(t1)
	t2.Kill()
	b.must(t2.Start())
	b.committed(b.head().LSN + 50)
	b.must(stop())
	points = append(points, b.safe())
	for _, n := range b.site.Targets {
		b.noticesAre(n, "")
	}
	b.wait(t3, "three voters and full redundancy", func(st *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if r := g.GetRedundancy(); voters(st) != 3 || r.GetData() != 2 || r.Parity != 1 || r.UncopiedSegments+r.DegradedSegments > 0 {
			return fmt.Errorf("%d voters, %v", voters(st), r)
		}
		return nil
	})

	t1.Kill()
	for i, p := range points {
		b.judgePoint([]*site.Node{t2, t3}[i%2], p)
	}
}

// The only node is replaced under load, by a command that runs on the node that leaves.
func TestOneNodeIsReplaced(t *testing.T) {
	b := oneNodeBed(t)
	t1 := b.site.Targets[0]
	b.change(50)
	points := []redoubt.Position{b.safe()}
	stop := b.steadyLoad()
	t2 := b.add(t1)
	points = append(points, b.head())
	b.must(b.site.Call(b.ctx, t1, nil, "node", "replace", t1.Name, t2.Name))
	t1.Kill()
	b.must(b.site.Forget(t1))
	t2.Kill()
	b.must(t2.Start())
	b.must(stop())
	b.change(20)
	for _, p := range append(points, b.safe()) {
		b.judgePoint(t2, p)
	}
	b.noticesAre(t2, "one-node")
	b.noticesAre(b.site.Source, "one-node")
}

// Pruning rewrites segments, first on one node and then after the site has grown. The pinned
// points survive that, and the loss of the first node.
func TestPruningBeforeAndAfterGrowth(t *testing.T) {
	b := oneNodeBed(t)
	t1 := b.site.Targets[0]
	var points []redoubt.Position
	var freed uint64
	writeAndPin := func() {
		b.change(200)
		points = append(points, b.safe())
		b.must(b.site.Call(b.ctx, t1, nil, "retention", "pin", groupName, fmt.Sprint("pin", len(points)), points[len(points)-1].String()))
	}
	awaitPruning := func() {
		const passes = 4 * time.Minute // there is one a minute
		_, err := b.site.Wait(b.ctx, t1, passes, "pruning", func(*adminv1.GetStatusResponse, *adminv1.Group) error {
			r := &adminv1.GetRetentionResponse{}
			if err := b.site.Call(b.ctx, t1, r, "retention", "show", groupName); err != nil || r.FreedBytes <= freed || r.Phase != "" {
				time.Sleep(6 * time.Second)
				b.change(20) // Points age by the time of the newest write.
				return errors.Join(err, fmt.Errorf("%v", r))
			}
			freed = r.FreedBytes
			return nil
		})
		b.must(err)
	}
	writeAndPin()
	b.must(b.site.Call(b.ctx, t1, nil, "retention", "set", groupName, "every=5s,bookmarks=0s"))
	awaitPruning()
	writeAndPin()
	t2 := b.add(t1)
	writeAndPin()
	t3 := b.add(t1)
	awaitPruning()
	b.noticesAre(t3, "")
	b.wait(t3, "three voters", func(st *adminv1.GetStatusResponse, _ *adminv1.Group) error {
		if voters(st) != 3 {
			return fmt.Errorf("%d voters", voters(st))
		}
		return nil
	})
	t1.Kill()
	for _, p := range points {
		b.judgePoint(t2, p)
	}
}

// The first node has the only copy of the history until the new nodes have copied it.
func TestLosingTheFirstNodeWhileGrowingIsCritical(t *testing.T) {
	b := oneNodeBed(t)
	t1 := b.site.Targets[0]
	for stored := uint64(0); stored <= 48<<20; {
		b.change(500)
		b.until(func() bool { // only a lack of progress is a failure
			before := stored
			_, g, _ := b.site.Status(b.ctx, t1)
			stored = max(stored, g.GetRedundancy().GetStoredBytes())
			return stored > before
		})
	}
	var added *site.Node
	for range 2 {
		var err error
		added, err = b.site.NewTarget(b.ctx, t1)
		b.must(err)
		text, err := os.ReadFile(added.Config())
		b.must(err)
		slow := strings.Replace(string(text), "target:\n", "target:\n  repair: {rate: 1MiB}\n", 1)
		b.must(os.WriteFile(added.Config(), []byte(slow), 0o600))
		b.must(added.Start())
		b.must(b.site.Call(b.ctx, t1, nil, "node", "add", added.Name))
	}
	b.until(func() bool {
		st, _, err := b.site.Status(b.ctx, added)
		return err == nil && voters(st) == 3
	})
	t1.Kill()
	b.wait(added, "a critical reason that names the first node", func(st *adminv1.GetStatusResponse, _ *adminv1.Group) error {
		for _, r := range st.GetNode().GetHealth().GetReasons() {
			if r.Code == "node-away" && r.Level == "Critical" {
				return nil
			}
		}
		return fmt.Errorf("%v", st.GetNode().GetHealth())
	})
}

// Everything that a site does works with one node.
func TestOneNodeFailsOverAndBack(t *testing.T) {
	b := oneNodeBed(t)
	t1 := b.site.Targets[0]
	b.change(100)
	early := b.safe()
	for _, command := range []string{"verify " + groupName, "node scrub --now", "retention plan " + groupName} {
		b.must(b.site.Call(b.ctx, t1, nil, strings.Fields(command)...))
	}
	point := b.planned(t1, b.background())
	_, g, err := b.site.Status(b.ctx, t1)
	b.must(err)
	b.judge(g.Disks, point)
	b.must(b.site.Call(b.ctx, t1, nil, "failover", "commit", groupName))
	b.wait(t1, "reverse replication", inSync)
	b.must(b.site.Call(b.ctx, t1, nil, "failback", groupName))
	b.writable(3)
	b.judge(b.sourceGroup().Disks, point)

	b.site.Source.Kill()
	r := &adminv1.UnplannedFailoverResponse{}
	b.must(b.site.Call(b.ctx, t1, r, "failover", "unplanned", groupName))
	b.judge(r.Export.Disks, point)

	b.must(t1.Stop(time.Minute))
	file := filepath.Join(b.dir, "rescued")
	_, err = b.site.Run(b.ctx, "rescue", filepath.Join(t1.Dir, "data"), "--identity", filepath.Join(t1.Dir, "id"), "--group", groupName, "--disk", "a", "--at", early.String(), "--to", file)
	b.must(err)
	b.must(b.state.Seek(early))
	b.must(b.state.Judge(1, file))
}
