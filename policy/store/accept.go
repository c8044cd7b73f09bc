package store

import (
	"context"
	"slices"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/policy"
)

// This file lists and accepts the weaker values that are held back.

// heldBack returns the changes that the policies ask for a group, and that need an operator.
func (s *Store) heldBack(d *documents, g *catalog.Group) (changes []Change) {
	if r := s.retention(d, g); r.held() {
		c, _ := r.grant()
		changes = append(changes, c)
	}
	has, wants := d.protection(g), d.wanted(g)
	for _, key := range policy.ProtectionKeys {
		if has[key] != wants[key] {
			changes = append(changes, newChange(g, key, has[key], wants[key]))
		}
	}
	return changes
}

// HeldBack returns those changes for all groups.
func (s *Store) HeldBack() (changes []Change, _ error) {
	d, err := s.read()
	if err != nil || d.unused() {
		return nil, err
	}
	for _, g := range s.o.Cluster.Catalog().Groups() {
		changes = append(changes, s.heldBack(d, &g)...)
	}
	return changes, nil
}

// Accept puts everything into force that is held back for the groups.
func (s *Store) Accept(ctx context.Context, groups []string, dryRun bool) ([]Change, error) {
	return s.accept(ctx, dryRun, func(Change) bool { return true }, func() (all []catalog.Group, _ error) {
		for _, name := range slices.Compact(slices.Sorted(slices.Values(groups))) {
			g, err := s.group(name)
			if err != nil {
				return nil, err
			}
			all = append(all, *g)
		}
		return all, nil
	})
}

// AcceptOnly puts those changes into force that are held back and allowed.
func (s *Store) AcceptOnly(ctx context.Context, allowed func(Change) bool) ([]Change, error) {
	return s.accept(ctx, false, allowed, func() ([]catalog.Group, error) { return s.o.Cluster.Catalog().Groups(), nil })
}

func (s *Store) accept(ctx context.Context, dryRun bool, allowed func(Change) bool, groups func() ([]catalog.Group, error)) (changes []Change, err error) {
	err = s.amend(ctx, func(d *documents) (docs []catalog.Document, _ error) {
		changes = nil
		all, err := groups()
		for _, g := range all {
			accepted := slices.DeleteFunc(s.heldBack(d, &g), func(c Change) bool { return !allowed(c) })
			changes, docs = append(changes, accepted...), append(docs, s.store(d, d, &g, accepted, false)...)
		}
		if dryRun {
			return nil, err
		}
		return docs, err
	})
	return changes, err
}
