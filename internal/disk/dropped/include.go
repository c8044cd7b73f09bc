package dropped

import (
	"encoding/json"

	"github.com/redoubt-dr/redoubt"
)

// inclusionKey is where the journal's state has an inclusion.
const inclusionKey = "dropped-included"

// inclusion notes the last call of Include, whose effect cannot be rebuilt from the records.
type inclusion struct {
	Gap  gapID       `json:"gap"`
	Head redoubt.LSN `json:"head"`
}

// Include durably records that ranges must be copied although no record wrote them.
func (t *Table) Include(id redoubt.DiskID, ranges []redoubt.Extent) error {
	head := t.journal.Head().LSN
	t.advance(head)
	t.use(func(s *store) error {
		for _, e := range ranges {
			if err := s.disk(id).apply(&redoubt.Write{Kind: redoubt.KindCopy, Extent: e}); err != nil {
				return err
			}
		}
		s.Included = head
		return t.save()
	})
	b, err := json.Marshal(inclusion{gapOf(t.journal), head})
	if err != nil {
		return err
	}
	return t.journal.PutState(inclusionKey, b)
}

// HasIncluded reports whether the catch-up will copy ranges from Include, which have no checksums.
func (t *Table) HasIncluded() (included bool) {
	t.use(func(s *store) error {
		included = s.Included != 0
		return nil
	})
	return included
}

// lacksInclusion reports whether the table may be older than the last call of Include.
func (t *Table) lacksInclusion() bool {
	var last inclusion
	b, ok, err := t.journal.State(inclusionKey)
	if ok {
		err = json.Unmarshal(b, &last)
	}
	return err != nil || last.Gap == t.store.Gap && last.Head > t.store.Included
}
