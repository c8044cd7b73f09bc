package systest

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/demo/site"
)

// The daemons of both sites take the certificate of a member, and not that of a node that never joined.
func TestSpareCertificateCommandsNobody(t *testing.T) {
	b := newBed(t)
	b.change(1)
	b.safe()
	spare, member := filepath.Join(b.dir, "spare"), filepath.Join(b.site.Targets[1].Dir, "id")
	b.must(b.site.Issue(b.ctx, "target", "spare", spare))
	for _, n := range []*site.Node{b.site.Targets[0], b.site.Source} {
		server := "https://" + n.Addr
		if _, err := b.site.Run(b.ctx, "--server", server, "--identity", member, "status"); err != nil {
			t.Errorf("a member at %s: %v", n.Name, err)
		}
		_, err := b.site.Run(b.ctx, "--server", server, "--identity", spare, "group", "pause", groupName)
		if err == nil || !strings.Contains(err.Error(), "authorise node") {
			t.Errorf("a node that never joined at %s: %v", n.Name, err)
		}
	}
}
