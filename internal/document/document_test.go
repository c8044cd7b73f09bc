package document

import (
	"errors"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

func TestUndecodableDocumentsAreErrors(t *testing.T) {
	type value struct{ N int }
	plain, versioned := Plain[value]("plain"), Versioned[value]("versioned")
	for _, c := range []struct {
		table Table[value]
		body  string
		want  error
	}{
		{plain, `{"N":1}`, nil},
		{plain, `{"N":1,"format":"raw"}`, nil},
		{plain, `{"N":`, redoubt.ErrCorrupt},
		{plain, `{"N":"one"}`, redoubt.ErrCorrupt},
		{plain, `{"format":2,"N":1}`, redoubt.ErrVersion},
		{versioned, `{"format":1,"value":{"N":1}}`, nil},
		{versioned, `{"format":1}`, redoubt.ErrCorrupt},
		{versioned, `{"value":{"N":1}}`, redoubt.ErrCorrupt},
		{versioned, `{"format":2,"value":[]}`, redoubt.ErrVersion},
	} {
		site := catalog.NewLocal()
		if _, err := site.Propose(t.Context(), catalog.PutDocuments{Documents: []catalog.Document{{Kind: c.table.Kind, Name: "a", Body: []byte(c.body)}}}); err != nil {
			t.Fatal(err)
		}
		v, getErr := c.table.Get(site.Catalog(), "a")
		_, allErr := c.table.All(site.Catalog())
		docs, putErr := c.table.Put(site.Catalog(), "a", &value{2})
		if !errors.Is(getErr, c.want) || !errors.Is(allErr, c.want) || !errors.Is(putErr, c.want) {
			t.Errorf("%s: Get: %v; All: %v; Put: %v; want %v", c.body, getErr, allErr, putErr, c.want)
		}
		readable, found := c.want == nil, new(Checker).Errors(site.Catalog())
		if readable && v.N != 1 || readable != (len(docs) == 1) || readable != (len(found) == 0) {
			t.Errorf("%s: value %v, replaced by %v, the Checker finds %v", c.body, v, docs, found)
		}
		if v, err := c.table.Get(site.Catalog(), "absent"); v != nil || err != nil {
			t.Errorf("an absent document: %v, %v", v, err)
		}
	}
}
