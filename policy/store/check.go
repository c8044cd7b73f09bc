package store

import (
	"context"
	"maps"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/policy"
)

// An Edit is a call of Put, Delete or Label. It sets one of Put, Delete and Host.
type Edit struct {
	Put    []byte
	Delete string

	Host   string
	Set    policy.Labels
	Remove []string
}

// CheckShortening returns the error that the edits would get without Order.Shorten if they were made
// together. It changes nothing.
func (s *Store) CheckShortening(ctx context.Context, edits []Edit) error {
	const op = "change the policies"
	changes, err := s.change(ctx, op, "", Order{DryRun: true}, func(d *documents) (docs []catalog.Document, _ error) {
		for _, e := range edits {
			switch {
			case e.Host != "":
				labels := policy.Labels{}
				maps.Copy(labels, d.labels[e.Host].Value)
				for _, name := range e.Remove {
					delete(labels, name)
				}
				maps.Copy(labels, e.Set)
				docs = labelTable.Stage(&d.labels, e.Host, labels)
			case e.Delete != "":
				docs = recordTable.Stage(&d.records, e.Delete, Record{})
			default:
				p, err := policy.Parse(e.Put)
				if err != nil {
					return nil, err
				}
				docs = recordTable.Stage(&d.records, p.Name, Record{Policy: p})
			}
		}
		return docs, nil
	})
	if err != nil {
		return err
	}
	return Order{}.guard(op, "", changes)
}
