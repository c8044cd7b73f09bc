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

// counted counts how often it is decoded.
type counted struct{}

var decodings int

func (*counted) UnmarshalJSON([]byte) error {
	decodings++
	return nil
}

func TestTheCheckerDecodesEachVersionOnce(t *testing.T) {
	settings, log := Versioned[counted]("counted"), Versioned[int](catalog.LogPrefix+"number")
	site := catalog.NewLocal()
	var checker Checker
	decodings = 0
	for _, step := range []struct {
		kind, name, body string
		decoded, errors  int
	}{
		{settings.Kind, "a", `{"format":1,"value":1}`, 1, 0},
		{log.Kind, "a", `{`, 1, 0},
		{settings.Kind, "b", `{"format":1,"value":1}`, 2, 1},
		{settings.Kind, "a", `{"format":1,"value":2}`, 3, 1},
		{log.Kind, "a", `{"format":1,"value":1}`, 3, 0},
	} {
		d := site.Catalog().Document(step.kind, step.name)
		d.Body = []byte(step.body)
		if _, err := site.Propose(t.Context(), catalog.PutDocuments{Documents: []catalog.Document{d}}); err != nil {
			t.Fatal(err)
		}
		if found := checker.Errors(site.Catalog()); decodings != step.decoded || len(found) != step.errors {
			t.Errorf("%+v: %d decodings, errors %v", step, decodings, found)
		}
	}
}
