package export

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// registry holds the instances that are open on this node, and why others could not be reopened.
type registry struct {
	*node

	mu     sync.Mutex
	tests  map[string]*Instance // by ID
	prod   map[redoubt.GroupID]*production
	copies map[redoubt.GroupID]*Instance // productions that are open only for read-only copies
	closed map[string]error              // by folder
}

func (reg *registry) production(id redoubt.GroupID) (*production, error) {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	p := reg.prod[id]
	if p == nil {
		return nil, &redoubt.Error{Op: "find the production disks of group", Object: string(id), Err: redoubt.ErrNotFound,
			Hint: "the production disks are on the node that is the group's writer; run `redoubt group show` to see which node that is"}
	}
	return p, nil
}

// currentProduction is like production, but fails if that belongs to another epoch than g. A node keeps
// its production for a moment after the disks have moved away, and must not begin a job for them.
func (reg *registry) currentProduction(g catalog.Group) (*production, error) {
	p, err := reg.production(g.ID)
	if err == nil && p.Epoch != g.Epoch {
		return nil, &redoubt.Error{Op: "find the production disks of group", Object: string(g.ID),
			Err: fmt.Errorf("they have just moved to %s: %w", g.Writer, redoubt.ErrUnavailable), Hint: "run the command again"}
	}
	return p, err
}

// DamagedTests returns, by ID, why test failovers of the group could not be opened again on this node.
func (reg *registry) DamagedTests(id redoubt.GroupID) map[string]error {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	out := map[string]error{}
	for dir, err := range reg.closed {
		name := filepath.Base(dir)
		if _, test := TestNode(name); test && dir == reg.dir(Spec{Group: id, ID: name}) && errors.Is(err, errDamaged) {
			out[name] = err
		}
	}
	return out
}

// noteClosed keeps why the instance in dir could not be opened again; nil forgets it.
func (reg *registry) noteClosed(dir string, why error) {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	if why == nil {
		delete(reg.closed, dir)
	} else {
		reg.closed[dir] = why
	}
}

func (reg *registry) whyClosed(dir string) error {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	return reg.closed[dir]
}

func (reg *registry) awaitOpen(ctx context.Context, test string) (*Instance, error) {
	for {
		reg.mu.Lock()
		in := reg.tests[test]
		reg.mu.Unlock()
		if in != nil {
			return in, nil
		}
		if uptime.Sleep(ctx, poll) != nil {
			return nil, &redoubt.Error{Op: "find test failover", Object: test, Err: redoubt.ErrUnavailable, Hint: "the node has not reopened the test failover's disks since it restarted; see the node's log for the reason"}
		}
	}
}

func (reg *registry) addTest(in *Instance) {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	reg.tests[in.ID] = in
}

// takeTests removes and returns the group's test failover with that ID, or all of them if it is empty.
func (reg *registry) takeTests(id redoubt.GroupID, test string) (taken []*Instance) {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	for _, in := range reg.tests {
		if in.Group == id && (test == "" || in.ID == test) {
			taken = append(taken, in)
			delete(reg.tests, in.ID)
		}
	}
	return taken
}

func (reg *registry) addProduction(p *production) {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	reg.prod[p.Group] = p
}

// memoryShare returns a production's equal share of Options.Memory.
func (reg *registry) memoryShare() int64 { return reg.o.Memory / int64(reg.productionCount()) }

// productionCount returns at least 1, because a production runs before it is added.
func (reg *registry) productionCount() int {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	return max(1, len(reg.prod))
}

// setCopy records the instance that a group has open for copies; nil forgets it.
func (reg *registry) setCopy(id redoubt.GroupID, in *Instance) {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	if in == nil {
		delete(reg.copies, id)
	} else {
		reg.copies[id] = in
	}
}

// Copies returns the productions that can only be copied, because this node has had no quorum since
// it started. They are sorted by group.
func (reg *registry) Copies() []*Instance {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	return slices.SortedFunc(maps.Values(reg.copies), func(a, b *Instance) int { return cmp.Compare(a.Group, b.Group) })
}

// spareBytes returns the space that the productions would give back if the node needed it.
func (reg *registry) spareBytes() (n uint64) {
	for _, p := range reg.productions() {
		for _, o := range p.overlays {
			if !p.Hydrate {
				n += o.data.spaceUsed()
			}
		}
	}
	return n
}

// takeProduction removes and returns the group's production, or nil.
func (reg *registry) takeProduction(id redoubt.GroupID) *production {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	p := reg.prod[id]
	delete(reg.prod, id)
	return p
}

func (reg *registry) productions() []*production {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	return slices.Collect(maps.Values(reg.prod))
}
