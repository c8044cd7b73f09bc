package systest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// All master targets are restored from a backup of the time when they had production, which
// has gone home since. Both sites say so, and the source's hint protects its disks again.
func TestSecondaryOfBeforeAFailback(t *testing.T) {
	b := newBed(t)
	b.change(50)
	point := b.safe()
	src, prod := b.site.Source, b.site.Targets[0]
	offline := func(do func(data string) error) {
		for _, n := range b.site.Targets {
			b.must(n.Stop(patience))
		}
		for _, n := range b.site.Targets {
			b.must(errors.Join(do(filepath.Join(n.Dir, "data")), n.Start()))
		}
	}
	b.must(b.site.Call(b.ctx, prod, nil, "failover", "planned", groupName, "--node", prod.Name))
	b.must(b.site.Call(b.ctx, prod, nil, "failover", "commit", groupName))
	b.wait(prod, "the old primary in sync", inSync)
	offline(keepDataDir)
	b.wait(prod, "the old primary in sync", inSync)
	b.must(b.site.Call(b.ctx, prod, nil, "failback", groupName))
	b.writable(3)
	offline(putDataDirBack)

	b.healthIs(prod, "Critical", "outdated")
	b.wait(src, "a hint", func(_ *adminv1.GetStatusResponse, g *adminv1.Group) error {
		for _, r := range g.GetHealth().GetReasons() {
			if r.Code == "refused" && strings.Contains(r.Hint, "another name") {
				return nil
			}
		}
		return fmt.Errorf("%v", g.GetHealth())
	})

	b.must(src.Stop(patience))
	config, err := os.ReadFile(src.Config())
	b.must(err)
	b.site.Group = "again"
	b.must(os.WriteFile(src.Config(), []byte(strings.Replace(string(config), "- name: "+groupName+"\n", "- name: again\n", 1)), 0o600))
	b.must(src.Start())
	b.inStateAt(prod, "Protected")
	r := &adminv1.TestFailoverResponse{}
	b.must(b.site.Call(b.ctx, prod, r, "failover", "test", "again"))
	b.judge(r.Export.Disks, point)
}
