package systest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
)

func TestLatestCleanInChecksPlansAndRescue(t *testing.T) {
	b := newLedgerBed(t, site.Options{Checks: scripts(t, map[string]string{"passes": "true"})})
	n := b.site.Targets[0]
	b.encryptLedger(0, 32)
	clean := b.keptPoint()

	for at, suspect := range map[string]bool{"latest": true, "latest-clean": false} {
		r := &adminv1.TestFailoverResponse{}
		b.must(b.site.Call(b.ctx, n, r, "failover", "test", groupName, "--at", at))
		if strings.Contains(strings.Join(r.Warnings, "\n"), "mass encryption") != suspect {
			t.Errorf("a test failover to %s has the warnings %q", at, r.Warnings)
		}
		b.must(b.site.Call(b.ctx, n, nil, "failover", "cleanup", groupName, r.Export.Id))
	}

	check := &adminv1.RunCheckResponse{}
	b.must(b.site.Call(b.ctx, n, check, "check", "run", groupName, "--script", "passes", "--at", "latest-clean"))
	if check.Check.Lsn != uint64(clean.LSN) {
		t.Errorf("the check ran on LSN %d, want %s", check.Check.Lsn, clean)
	}

	plan := filepath.Join(b.dir, "plan.yaml")
	b.must(os.WriteFile(plan, []byte("version: 1\nname: shop\nstages: [{name: all, groups: [{name: "+groupName+", node: "+n.Name+"}]}]\n"), 0o600))
	b.must(b.site.Call(b.ctx, n, nil, "plan", "put", plan))
	b.must(b.site.Call(b.ctx, n, nil, "plan", "test", "shop", "--time", "latest-clean"))
	open := &adminv1.ListExportsResponse{}
	b.must(b.site.Call(b.ctx, n, open, "export", "list"))
	if len(open.Exports) != 1 || open.Exports[0].GetPosition().GetLsn() != uint64(clean.LSN) {
		t.Errorf("the plan opened %v, want %s", open.Exports, clean)
	}

	file := filepath.Join(b.dir, "rescued")
	rescue := []string{"rescue", "--key", b.site.RecoveryKey(), "--group", groupName, "--disk", "a", "--at", "latest-clean", "--to", file}
	for _, node := range b.site.Targets {
		b.must(node.Stop(time.Minute))
		rescue = append(rescue, filepath.Join(node.Dir, "data"))
	}
	_, err := b.site.Run(b.ctx, rescue...)
	b.must(err)
	b.must(b.state.Seek(clean))
	b.must(b.state.Judge(1, file))
}
