package target

import (
	"cmp"
	"context"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/document"
	"github.com/redoubt-dr/redoubt/seed"
	"github.com/redoubt-dr/redoubt/ship"
)

// seeding says that the rest of an epoch belongs to a seed: its deltas take the LSNs that
// follow, and the source gets no stream in it any more. A seed has no baseline, and each
// way into the next epoch compares or copies all of the disks: so no point rests on a
// seed's word (R5). It is a document of the catalog, under the group's name.
type seeding struct {
	UUID  string           `json:"uuid"`
	Seed  string           `json:"seed"`
	After redoubt.Position `json:"after"` // what was committed before its first delta
}

var seedings = document.Plain[seeding]("seeding")

const seedingReason = "a seed is being imported"

// lastSeeding is zero if the group never had a seed.
func (s *Store) lastSeeding(g *catalog.Group) (seeding, error) {
	sd, err := seedings.Value(s.catalog, string(g.ID))
	if sd.UUID != g.UUID {
		return seeding{}, err
	}
	return sd, err
}

// Seeding reports whether the import of a seed has begun and not ended. If that cannot be read, it
// assumes so for as long as the group could take a seed.
func (s *Store) Seeding(g *catalog.Group) bool {
	sd, err := s.lastSeeding(g)
	return sd.After.Epoch == g.Epoch || err != nil && g.Baseline == 0
}

// SeedPart is a step of a seed's import. The first one has no deltas, and is not Last.
type SeedPart struct {
	Group  redoubt.GroupID
	UUID   string
	Seed   string   // see seed.Header.ID
	First  uint64   // number of the first of Deltas, from 0
	Deltas [][]byte // they are changed
	Last   bool     // the source compares its disks after this one
}

// ImportSeed stores a part of a seed, at the group's owner, and returns how many of the seed's
// deltas are committed; over says that no more are wanted. A part may be repeated.
func (s *Store) ImportSeed(ctx context.Context, p SeedPart) (stored uint64, over bool, err error) {
	st, g, err := s.openSeed(ctx, &p)
	if st == nil {
		return 0, err == nil, err
	}
	defer st.Close()
	st.endWith(ctx)
	sd, err := s.lastSeeding(&g)
	if err != nil {
		return 0, false, err
	}
	stored = uint64(g.Committed.LSN - sd.After.LSN)
	if p.First > stored {
		return 0, false, p.refuse(redoubt.ErrState, fmt.Sprintf("delta %d comes, and %d are stored", p.First, stored), "import it again")
	}
	fresh := p.Deltas[min(stored-p.First, uint64(len(p.Deltas))):]
	done, at := make(chan error, len(fresh)), g.Committed
	for _, b := range fresh {
		d, err := seed.Parse(b, stored, g.ID, g.Disks)
		if err != nil {
			return 0, false, p.refuse(err, "it does not fit the disks that are known here", "if a disk has grown, let the source connect first; otherwise export the seed again")
		}
		stored, at.LSN = stored+1, at.LSN+1
		d.Move(at, s.o.Now().UnixNano())
		st.Append(d, func(_ redoubt.Position, err error) { done <- err })
	}
	for range fresh {
		if err := <-done; err != nil {
			return 0, false, p.refuse(redoubt.ErrUnavailable, err.Error(), cmp.Or(redoubt.Hint(err), "import it again: it goes on where it was"))
		}
	}
	if p.Last {
		st.Close()
		_, err = s.Resync(ctx, g.ID)
	}
	return stored, p.Last, err
}

// openSeed takes the group's stream for the seed. There is none, and no error, if its import is over.
func (s *Store) openSeed(ctx context.Context, p *SeedPart) (*stream, catalog.Group, error) {
	if err := s.node.Barrier(ctx); err != nil {
		return nil, catalog.Group{}, err
	}
	g, known := s.catalog.Group(p.Group)
	if !known {
		return nil, g, p.refuse(redoubt.ErrNotFound, "this site does not know the group", "its source creates it when it first connects; is this the right site?")
	}
	defer s.lockGroup(g.ID)()
	sd, err := s.lastSeeding(&g)
	if err != nil {
		return nil, g, err
	}
	same := sd.Seed == p.Seed && sd.UUID == p.UUID
	if same && sd.After.Epoch < g.Epoch && (g.Baseline != 0 || g.State == catalog.StateResyncing) {
		return nil, g, nil
	}
	if err := s.takesSeed(&g, p); err != nil { // before the source's stream is disturbed
		return nil, g, err
	}
	st, g, err := s.openStream(ctx, g.ID, &ship.Hello{})
	if err != nil {
		return nil, g, err
	}
	st.seed = true
	if err = s.takesSeed(&g, p); err == nil && (!same || sd.After.Epoch != g.Epoch) {
		err = s.beginSeeding(ctx, &g, p)
	}
	if err != nil {
		st.Close()
		return nil, g, err
	}
	return st, g, nil
}

func (s *Store) takesSeed(g *catalog.Group, p *SeedPart) error {
	switch {
	case g.UUID != p.UUID:
		return p.refuse(redoubt.ErrInvalid, "it is of another group of that name", "export a seed at "+g.Source)
	case g.Baseline != 0:
		return p.refuse(redoubt.ErrState, "the group has recovery points", "a seed takes the place of the first copy only")
	case g.State != catalog.StateInitialSync && g.State != catalog.StateResyncRequired:
		return p.refuse(redoubt.ErrState, "the group is "+g.State.String(), g.Instead())
	case g.Owner != s.o.ID:
		return p.refuse(redoubt.ErrUnavailable, "node "+string(g.Owner)+" owns the group now", "import it again: it goes on where it was")
	}
	return redoubt.ValidName("seed", p.Seed)
}

func (s *Store) beginSeeding(ctx context.Context, g *catalog.Group, p *SeedPart) error {
	if len(p.Deltas) > 0 || p.Last {
		return p.refuse(redoubt.ErrState, "another import or copy has begun meanwhile", "import one seed at a time")
	}
	s.o.Logger.Info(seedingReason, "group", g.ID, "seed", p.Seed, "after", g.Committed.String())
	return s.node.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		return seedings.Put(c, string(g.ID), &seeding{UUID: g.UUID, Seed: p.Seed, After: g.Committed})
	})
}

// endSeeding lets a group that has a seed, or a part of one, be resynchronised.
func (s *Store) endSeeding(ctx context.Context, g *catalog.Group) error {
	if !s.Seeding(g) || g.State != catalog.StateInitialSync {
		return nil
	}
	_, err := s.node.Propose(ctx, catalog.RequireResync{Group: g.ID, Epoch: g.Epoch, Reason: "a seed was imported", Now: s.o.Now().UnixNano()})
	return err
}

func (p *SeedPart) refuse(cause error, why, hint string) error {
	return &redoubt.Error{Op: "import seed of group", Object: string(p.Group), Err: fmt.Errorf("%s: %w", why, cause), Hint: hint}
}
