package store

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/policy"
)

// Order says how an operator means a change.
type Order struct {
	By      string
	DryRun  bool // only tell what it would change
	Shorten bool // also if points go sooner; without it that is ErrState
	// RefuseReductions makes a change fail with a *ReductionError if policy.Reduction objects to it.
	RefuseReductions bool
}

// A ReductionError says what a change that was refused would have done.
type ReductionError struct{ Summary string }

func (e *ReductionError) Error() string { return "the change would " + e.Summary }

// Change is what an operator's command does to one key of one group.
type Change struct {
	Group, Host, Key string
	From, To         string // empty: the default
	Shortens         bool   // points go sooner
	Void             string // why it has no effect on this group; else empty
}

// change lets edit alter a copy of the documents, and stores that together with the
// retention that follows from it.
func (s *Store) change(ctx context.Context, op, object string, o Order, edit func(*documents) ([]catalog.Document, error)) (changes []Change, err error) {
	err = s.amend(ctx, func(before *documents) ([]catalog.Document, error) {
		changes = nil
		after := *before
		docs, err := edit(&after)
		if err != nil || len(docs) == 0 {
			return nil, err
		}
		for _, g := range s.o.Cluster.Catalog().Groups() {
			was, is := before.decide(&g), after.decide(&g)
			for _, key := range policy.Keys(was.By, is.By) {
				from, _ := was.Value(key)
				to, _ := is.Value(key)
				switch {
				case from == to:
				case key == policy.KeyRetention:
					r := s.retention(&after, &g)
					c, doc := r.grant()
					if c.Shortens && s.delays() {
						doc = allotmentTable.Replace(after.allotments, g.UUID, &allotment{Retention: new(policy.Lengthen(r.has, r.wants)), Labelled: true})
					}
					changes, docs = append(changes, c), append(docs, doc)
				default:
					changes = append(changes, Change{Group: string(g.ID), Host: g.Source, Key: key, From: from, To: to, Void: after.void(&g, key)})
				}
			}
		}
		if o.DryRun {
			return nil, nil
		}
		return docs, cmp.Or(o.guard(op, object, changes), o.checkReductions(changes))
	})
	return changes, err
}

// void says why policies cannot change a key of a group.
func (d *documents) void(g *catalog.Group, key string) string {
	said, _ := d.reported(g)
	if _, fixed := redundancy(g)[key]; fixed {
		return fixedRedundancy
	}
	if own, ok := said.Own[key]; ok {
		return fmt.Sprintf("%q is set on the host", own)
	}
	if said.Gone && policy.HostKey(key) {
		return "the host no longer has the group"
	}
	return ""
}

// guard refuses to shorten retention unless the order says so.
func (o Order) guard(op, object string, changes []Change) error {
	shorter := slices.DeleteFunc(slices.Clone(changes), func(c Change) bool { return !c.Shortens })
	if o.Shorten || len(shorter) == 0 {
		return nil
	}
	c, others := shorter[0], ""
	if len(shorter) > 1 {
		others = fmt.Sprintf(", and also the retention of %d more groups", len(shorter)-1)
	}
	return &redoubt.Error{Op: op, Object: object, Err: fmt.Errorf("the change shortens the retention of group %s from %s to %s%s: %w", c.Group, c.From, c.To, others, redoubt.ErrState),
		Hint: fmt.Sprintf("nothing was changed; --dry-run lists the affected groups, and \"redoubt retention plan %s --policy %s\" lists the recovery points that would be deleted; add --shorten to proceed", c.Group, c.To)}
}

func (o Order) checkReductions(changes []Change) error {
	var all []string
	for _, c := range changes {
		if r := policy.Reduction(c.Group, c.Key, c.From, c.To); r != "" {
			all = append(all, r)
		}
	}
	switch {
	case !o.RefuseReductions || len(all) == 0:
		return nil
	case len(all) == 1:
		return &ReductionError{all[0]}
	}
	return &ReductionError{fmt.Sprintf("%s, and reduce archiving or detection in %d more cases", all[0], len(all)-1)}
}
