package home

import (
	"errors"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

func TestAHostReportsItsOwnMachinesOnly(t *testing.T) {
	site := catalog.NewLocal()
	propose := func(c catalog.Command) {
		t.Helper()
		if _, err := site.Propose(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	propose(catalog.PutNode{Node: catalog.NodeInfo{ID: "t1", Addr: "t1:7700", Instance: "i"}})
	propose(catalog.CreateGroup{ID: "g", UUID: "u", Source: "h", Disks: []redoubt.Disk{{ID: 1, Name: "d", Size: 1 << 20}}, K: 1, Now: 1})
	c, host := site.Catalog(), pki.Identity{Role: pki.RoleSource, Name: "h"}
	r := report{"g", "u", &adminv1.Machine{Name: "web\nserver", State: "running", Host: "other"}, &Readiness{Lacks: []string{"no\nbridge"}}, nil}
	for _, stranger := range []pki.Identity{{Role: pki.RoleSource, Name: "other"}, {Role: pki.RoleViewer, Name: "h"}} {
		if _, err := r.file(c, stranger); !errors.Is(err, redoubt.ErrDenied) {
			t.Errorf("from %s: %v", stranger, err)
		}
	}
	if _, err := (report{"g", "u", &adminv1.Machine{Name: strings.Repeat("x", maxReport)}, nil, nil}).file(c, host); !errors.Is(err, redoubt.ErrInvalid) {
		t.Errorf("a long report: %v", err)
	}
	docs, err := r.file(c, host)
	if err != nil {
		t.Fatal(err)
	}
	propose(catalog.PutDocuments{Documents: docs})
	if docs, _ := r.file(c, host); len(docs) > 0 {
		t.Error("the same report changes the catalog again")
	}

	if got := ReportedReadiness(c, catalog.Group{ID: "g", UUID: "u"}); len(got.Lacks) != 1 || got.Lacks[0] != "no bridge" {
		t.Errorf("the readiness is %q", got)
	}

	g := &adminv1.Group{Id: "g", Uuid: "u", Source: "h", Writer: catalog.SourceWriter("h")}
	if m := Reported(c, g); m.GetName() != "web server" || m.Host != "h" || m.State != "running" {
		t.Errorf("got %v", m)
	}
	if g.Link = (&adminv1.Link{}); Reported(c, g).GetState() != "unknown" {
		t.Error("the machine of a silent host is said to run")
	}
	if g.Uuid = "later"; Reported(c, g) != nil {
		t.Error("a later group of that name has the machine")
	}
}
