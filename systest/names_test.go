package systest

import (
	"testing"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/demo/site"
)

// The second bookmark of a name is made during a pause, so it never reaches the secondary site.
func TestAReusedNameNeverSelectsTheOlderBookmark(t *testing.T) {
	b := newBed(t)
	host, node := b.site.Source, b.site.Targets[0]
	mark := func() *adminv1.Position {
		r := &adminv1.AddBookmarkResponse{}
		b.must(b.site.Call(b.ctx, host, r, "bookmark", groupName, "deploy"))
		return r.Position
	}
	older := at(mark())
	b.committed(older.LSN)
	b.must(b.site.Call(b.ctx, node, nil, "group", "pause", groupName))
	b.inStateAt(host, "Paused")
	mark()
	host.Kill()
	b.must(host.Start())
	b.inStateAt(host, "Paused")
	for _, n := range []*site.Node{node, b.site.Targets[1]} {
		b.refusal(n, "replication is paused", "retention", "hold", groupName, "audit", "bookmark:deploy", "--until", "1d")
	}
	b.refusal(node, "replication is paused", "failover", "test", groupName, "--at", "bookmark:deploy")
	b.must(b.site.Call(b.ctx, node, nil, "retention", "pin", groupName, "older", older.String()))
}

func TestAHostAsksANodeForItsLossReceipt(t *testing.T) {
	b := newBed(t)
	b.change(20)
	b.failover(b.site.Targets[0], b.safe())
	b.fenced()
	warnings := func() []string {
		r := &adminv1.GetLossReceiptResponse{}
		b.must(b.site.Call(b.ctx, b.site.Source, r, "failover", "receipt", groupName))
		return r.Warnings
	}
	if w := warnings(); len(w) > 0 {
		t.Errorf("the nodes run, but the host warns: %v", w)
	}
	for _, n := range b.site.Targets {
		n.Kill()
	}
	if len(warnings()) == 0 {
		t.Error("the host does not say that the receipt is only its own")
	}
	for _, n := range b.site.Targets {
		b.must(n.Start())
	}
}
