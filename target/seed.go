package target

import (
	"cmp"
	"context"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/document"
	"github.com/redoubt-dr/redoubt/seed"
	"github.com/redoubt-dr/redoubt/ship"
)

// seeding records that the rest of an epoch belongs to a seed: its deltas take the following LSNs,
// and the host gets no more streams in that epoch. A seed has no baseline, and the next epoch always
// starts by comparing or copying all disks, so no recovery point depends on a seed being correct.
// It is a document of the catalog, named after the group.
type seeding struct {
	UUID  string           `json:"uuid"`
	Seed  string           `json:"seed"`
	After redoubt.Position `json:"after"` // what was committed before its first delta
}

var seedings = document.Plain[seeding]("seeding")

const seedingReason = "a seed is being imported"

// lastSeeding returns the zero value if the group never had a seed.
func lastSeeding(c *catalog.Catalog, g *catalog.Group) (seeding, error) {
	sd, err := seedings.Value(c, string(g.ID))
	if sd.UUID != g.UUID {
		return seeding{}, err
	}
	return sd, err
}

func isSeeding(c *catalog.Catalog, g *catalog.Group) bool {
	sd, err := lastSeeding(c, g)
	return sd.After.Epoch == g.Epoch || err != nil && g.Baseline == 0
}

// seeder imports seeds, through a stream like that of a host.
type seeder struct {
	*localNode
	ingest   *ingest
	resyncer *resyncer
}

// Seeding reports whether the import of a seed has begun and not ended. If that cannot be read, it
// assumes so for as long as the group could take a seed.
func (s *seeder) Seeding(g *catalog.Group) bool { return isSeeding(s.catalog, g) }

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
func (s *seeder) ImportSeed(ctx context.Context, p SeedPart) (stored uint64, over bool, err error) {
	st, g, err := s.openSeed(ctx, &p)
	if st == nil {
		return 0, err == nil, err
	}
	defer st.Close()
	st.endWith(ctx)
	sd, err := lastSeeding(s.catalog, &g)
	if err != nil {
		return 0, false, err
	}
	stored = uint64(g.Committed.LSN - sd.After.LSN)
	if p.First > stored {
		return 0, false, p.refuse(redoubt.ErrState, fmt.Sprintf("received batch %d of the seed file (the offline first copy), but only %d batches are stored", p.First, stored), "run the import again")
	}
	fresh := p.Deltas[min(stored-p.First, uint64(len(p.Deltas))):]
	done, at := make(chan error, len(fresh)), g.Committed
	for _, b := range fresh {
		d, err := seed.Parse(b, stored, g.ID, g.Disks)
		if err != nil {
			return 0, false, p.refuse(err, "the seed does not match the group's disks as the secondary site knows them", "if a disk has grown, let the host connect to the secondary site first; otherwise export the seed again")
		}
		stored, at.LSN = stored+1, at.LSN+1
		d.Move(at, s.now().UnixNano())
		st.Append(d, func(_ redoubt.Position, err error) { done <- err })
	}
	for range fresh {
		if err := <-done; err != nil {
			return 0, false, p.refuse(redoubt.ErrUnavailable, err.Error(), cmp.Or(redoubt.Hint(err), "run the import again; it continues where it stopped"))
		}
	}
	if p.Last {
		st.Close()
		_, err = s.resyncer.Resync(ctx, g.ID, "")
	}
	return stored, p.Last, err
}

// openSeed takes the group's stream for the seed. There is none, and no error, if its import is over.
func (s *seeder) openSeed(ctx context.Context, p *SeedPart) (*stream, catalog.Group, error) {
	if err := s.node.Barrier(ctx); err != nil {
		return nil, catalog.Group{}, err
	}
	g, known := s.catalog.Group(p.Group)
	if !known {
		return nil, g, p.refuse(redoubt.ErrNotFound, "the secondary site does not know the group", "a group is created when its host first connects; check that the host has connected, and that this is the right site")
	}
	defer s.ingest.streams.lockGroup(g.ID)()
	sd, err := lastSeeding(s.catalog, &g)
	if err != nil {
		return nil, g, err
	}
	same := sd.Seed == p.Seed && sd.UUID == p.UUID
	resyncStarted := sd.After.Epoch < g.Epoch && (g.Baseline != 0 || g.State == catalog.StateResyncing)
	if same && resyncStarted {
		return nil, g, nil
	}
	if err := s.checkSeed(&g, p); err != nil { // before the source's stream is disturbed
		return nil, g, err
	}
	st, g, err := s.ingest.openStream(ctx, g.ID, &ship.Hello{})
	if err != nil {
		return nil, g, err
	}
	st.seed = true
	if err = s.checkSeed(&g, p); err == nil && (!same || sd.After.Epoch != g.Epoch) {
		err = s.beginSeeding(ctx, &g, p)
	}
	if err != nil {
		st.Close()
		return nil, g, err
	}
	return st, g, nil
}

func (s *seeder) checkSeed(g *catalog.Group, p *SeedPart) error {
	switch {
	case g.UUID != p.UUID:
		return p.refuse(redoubt.ErrInvalid, "the seed was exported from another group with the same name", "export a new seed on host "+g.Source)
	case g.Baseline != 0:
		return p.refuse(redoubt.ErrState, "the group already has recovery points", "a seed can only be imported before the group's first copy has finished")
	case g.State != catalog.StateInitialSync && g.State != catalog.StateResyncRequired:
		return p.refuse(redoubt.ErrState, "the group is "+g.State.String(), g.Instead())
	case g.Owner != s.self:
		return p.refuse(redoubt.ErrUnavailable, "node "+string(g.Owner)+" owns the group now", "run the import again; it continues where it stopped")
	}
	return redoubt.ValidName("seed", p.Seed)
}

func (s *seeder) beginSeeding(ctx context.Context, g *catalog.Group, p *SeedPart) error {
	if len(p.Deltas) > 0 || p.Last {
		return p.refuse(redoubt.ErrState, "another seed import or a first copy has started in the meantime", "import one seed at a time")
	}
	s.logger.Info(seedingReason, "group", g.ID, "seed", p.Seed, "after", g.Committed.String())
	return s.node.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		return seedings.Put(c, string(g.ID), &seeding{UUID: g.UUID, Seed: p.Seed, After: g.Committed})
	})
}

func (p *SeedPart) refuse(cause error, why, hint string) error {
	return &redoubt.Error{Op: "import a seed for group", Object: string(p.Group), Err: fmt.Errorf("%s: %w", why, cause), Hint: hint}
}
