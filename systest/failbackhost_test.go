package systest

import (
	"strings"
	"testing"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
)

// A failback fails if the host dies as it takes over, and the hinted failover has every write.
func TestFailbackToAHostThatDies(t *testing.T) {
	b := oneNodeBed(t)
	t1, host := b.site.Targets[0], b.site.Source
	point := b.planned(t1, b.background())
	b.must(host.Stop(time.Minute))
	host.Env = []string{crashpoint.Env + "=source.writer.role"}
	b.must(host.Start())
	b.must(b.site.Call(b.ctx, t1, nil, "failover", "commit", groupName))
	b.wait(t1, "reverse replication", inSync)
	if err := b.site.Call(b.ctx, t1, nil, "failback", groupName); err == nil || !strings.Contains(err.Error(), "has not confirmed") {
		t.Fatalf("the failback returned %v", err)
	}
	host.Kill()
	r := &adminv1.UnplannedFailoverResponse{}
	b.must(b.site.Call(b.ctx, t1, r, "failover", "unplanned", groupName))
	b.judge(r.Export.Disks, point)
}
