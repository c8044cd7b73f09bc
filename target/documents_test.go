package target

import (
	"errors"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
)

func TestHelloDoesNotReplaceAnUnreadableDocument(t *testing.T) {
	src, _ := absentSource(t)
	owner := src.site.owner(src.group)
	put := func(kind string, body []byte) {
		noErr(t, owner.node.Amend(t.Context(), func(c *catalog.Catalog) ([]catalog.Document, error) {
			doc := c.Document(kind, string(src.group))
			doc.Body = body
			return []catalog.Document{doc}, nil
		}))
	}
	for _, kind := range []string{runsTable.Kind, seedings.Kind} {
		for body, want := range map[string]error{`{"uuid":`: redoubt.ErrCorrupt, `{"format":2}`: redoubt.ErrVersion} {
			put(kind, []byte(body))
			conn, err := src.dial(t.Context(), owner.addr)
			noErr(t, err)
			h := src.hello()
			h.Epoch, h.Head, h.Tail, h.Run = 1, src.j.Head().LSN, 1, 2
			if _, err := ship.Introduce(t.Context(), conn, h); !errors.Is(err, want) {
				t.Errorf("%s is %s: got %v, want %v", kind, body, err, want)
			}
			_ = conn.Close()
			if got := owner.node.Catalog().Document(kind, string(src.group)).Body; string(got) != body {
				t.Errorf("%s was %s, and is %s now", kind, body, got)
			}
		}
		put(kind, nil)
	}
	put(runsTable.Kind, []byte("{"))
	_, err := owner.node.Propose(t.Context(), catalog.RequireResync{Group: src.group, Epoch: 1, Reason: "test", Now: 1})
	noErr(t, err)
	g, err := owner.store.Resync(t.Context(), src.group, "")
	noErr(t, err)
	if err := checkDocuments(owner.store.catalog, &g); err != nil {
		t.Errorf("after a resync: %v", err)
	}
}
