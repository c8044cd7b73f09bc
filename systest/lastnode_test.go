package systest

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
)

// The source and two of three targets are lost. The last one has all data, and gives it
// back: as it runs, from its folder alone, and as the cluster that it becomes.
func TestLastNodeGivesItsDataBack(t *testing.T) {
	b := newBedOf(t, site.Options{Data: 1, Parity: 2})
	b.change(30)
	old := b.safe()
	b.change(30)
	last := b.safe()
	n := b.site.Targets[0]
	b.whole(n)
	for _, lost := range append([]*site.Node{b.site.Source}, b.site.Targets[1:]...) {
		lost.Kill()
	}
	for _, d := range b.disks {
		file := filepath.Join(b.dir, d.Name+".export")
		out, err := b.site.Run(b.ctx, "--json", "--socket", n.AdminSocket(), "export", "--to", file, groupName+"/"+d.Name)
		b.must(err)
		b.must(b.state.Seek(last))
		b.must(b.state.Judge(d.ID, file))
		if !strings.Contains(out, `"no_leader": true`) {
			t.Errorf("nothing says that there is no leader: %s", out)
		}
	}
	b.must(n.Stop(time.Minute))

	data := filepath.Join(n.Dir, "data")
	for _, d := range b.disks {
		file := filepath.Join(b.dir, d.Name+".rescued")
		_, err := b.site.Run(b.ctx, "rescue", data, "--key", b.site.RecoveryKey(), "--group", groupName, "--disk", d.Name, "--at", old.String(), "--to", file)
		b.must(err)
		b.must(b.state.Seek(old))
		b.must(b.state.Judge(d.ID, file))
	}

	if _, err := b.site.Run(b.ctx, "node", "alone", data); err == nil || !strings.Contains(err.Error(), "nothing was changed") {
		t.Errorf("without a word of the others: %v", err)
	}
	_, err := b.site.Run(b.ctx, "node", "alone", data, "--others-are-lost")
	b.must(err)
	b.must(n.Start())
	b.wait(n, "the group", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		if g == nil {
			return errors.New("it does not know the group yet")
		}
		return nil
	})
	b.failover(n, last)
}
