package catalog

import (
	"errors"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

func TestDocumentsChangeTogetherOrNotAtAll(t *testing.T) {
	c := &Catalog{s: newState()}
	put := func(want error, docs ...Document) {
		t.Helper()
		if _, err := (PutDocuments{docs}).apply(c.s); !errors.Is(err, want) {
			t.Fatalf("%v, want %v", err, want)
		}
		c.s = reload(t, c.s)
	}
	put(nil, Document{"host", "a", 0, []byte("1")})
	first := c.Document("host", "a")
	put(redoubt.ErrExists, Document{"host", "b", 0, []byte("2")}, Document{"host", "a", 0, []byte("2")})
	if all := c.Documents("host"); len(all) != 1 || string(all[0].Body) != "1" {
		t.Fatalf("a refused command left %+v", all)
	}
	put(nil, Document{"host", "a", first.Version, nil})
	put(nil, Document{"host", "a", 0, []byte("3")})
	put(redoubt.ErrExists, first) // a version of before the deletion
}
