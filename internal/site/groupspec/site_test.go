package groupspec

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// localCluster is a catalog without Raft.
type localCluster struct{ *catalog.Local }

func (localCluster) Barrier(context.Context) error { return nil }

func (c localCluster) Amend(ctx context.Context, decide func(*catalog.Catalog) ([]catalog.Document, error)) error {
	docs, err := decide(c.Catalog())
	if err == nil && len(docs) > 0 {
		_, err = c.Propose(ctx, catalog.PutDocuments{Documents: docs})
	}
	return err
}

// newSite returns a site with the group shop of host1.
func newSite(t *testing.T) *Site {
	c := localCluster{catalog.NewLocal()}
	for _, cmd := range []catalog.Command{
		catalog.PutNode{Node: catalog.NodeInfo{ID: "t1", Addr: "t1:7700", Instance: "i"}},
		catalog.CreateGroup{ID: "shop", UUID: "u", Source: "host1", Disks: []redoubt.Disk{{ID: 1, Name: "data", Size: 1 << 20}}, K: 1, Now: 1},
	} {
		if _, err := c.Propose(t.Context(), cmd); err != nil {
			t.Fatal(err)
		}
	}
	return NewSite(c, func(string, string) map[string]string { return map[string]string{"from": "report"} })
}

func store(t *testing.T, s *Site, host string, specs map[string]Spec) Stored {
	t.Helper()
	out, err := s.Store(t.Context(), host, specs)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func TestAnEmptyHostErasesNothing(t *testing.T) {
	s := newSite(t)
	group, _ := s.cluster.Catalog().Group("shop")
	if w := store(t, s, "host1", nil).Waiting; len(w) != 1 || w[0].Reported || w[0].Labels["from"] != "report" || w[0].Command() != "redoubt group adopt shop data=PATH" {
		t.Errorf("a group that was never reported: %+v", w)
	}
	spec := Spec{Disks: []Disk{{Name: "data", Path: "/srv/data.img"}}, Labels: map[string]string{"tier": "gold"}, Settings: map[string]string{"lease": "30s"}}
	if w := store(t, s, "host1", map[string]Spec{"shop": spec, "local": {}}).Waiting; w != nil || s.Missing(group) != nil {
		t.Errorf("the host has the group, and %+v waits", w)
	}

	store(t, s, "host2", map[string]Spec{"shop": {Labels: map[string]string{"tier": "tin"}}})
	if w, err := s.Find(t.Context(), "host2", "shop"); w != nil || err != nil {
		t.Errorf("another host gets %+v, %v", w, err)
	}

	spec.Disks = []Disk{{Name: "data", Path: "/srv/data.img", Size: 1 << 20}}
	want := Waiting{Name: "shop", Reported: true, Spec: spec}
	for range 2 {
		if w := store(t, s, "host1", nil).Waiting; !reflect.DeepEqual(w, []Waiting{want}) || !reflect.DeepEqual(s.Missing(group), &want) {
			t.Errorf("a new host gets %+v, want %+v", w, want)
		}
	}
}

func TestAHostCannotFloodTheCatalog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		change := func(i int) bool {
			return !store(t, s, "host1", map[string]Spec{"shop": {Labels: map[string]string{"n": fmt.Sprint(i)}}}).Again
		}
		stored := 0
		for i := range 100 {
			if change(i) {
				stored++
			}
		}
		time.Sleep(time.Second)
		if later := change(100); stored != 11 || !later {
			t.Errorf("%d changes were stored at once; another one a second later: %v", stored, later)
		}
		huge := map[string]Spec{"shop": {Labels: map[string]string{"n": strings.Repeat("x", catalog.MaxDocument)}}}
		if _, err := s.Store(t.Context(), "host1", huge); !errors.Is(err, redoubt.ErrInvalid) {
			t.Errorf("a huge report: %v", err)
		}
	})
}

func TestHintsAreSafeToPaste(t *testing.T) {
	w := Waiting{Name: "shop", Spec: Spec{Disks: []Disk{{Name: "a", Path: "/srv/a.img"}, {Name: "b", Path: "/srv/b;\x1b[2J"}}}}
	if got, want := w.Command(), "redoubt group adopt shop a=/srv/a.img b=PATH"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if got, want := Assignments(map[string]string{"b": "it's\x1b$HOME", "a": "1"}), `a=1 'b=it'\''s $HOME'`; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A cancel would return production to whatever disks the host has adopted meanwhile.
func TestOnlyACommittedFailoverFillsNewDisks(t *testing.T) {
	s := newSite(t)
	g, _ := s.cluster.Catalog().Group("shop")
	g.Writer = catalog.TargetWriter("t1")
	for state, want := range map[catalog.State]bool{catalog.StateFailoverCommitPending: false, catalog.StateFailedOver: true} {
		g.State = state
		if got := s.waiting(g, record{}).FailedOver; got != want {
			t.Errorf("%s counts as failed over: %t", state, got)
		}
	}
}
