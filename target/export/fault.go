package export

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/target/peers"
)

// Fault says what is wrong with the production of g at the master target that has
// it; the zero value: nothing that is known. Of another node it is a second or so old.
func (m *Manager) Fault(g catalog.Group) peers.Fault {
	if at := exporter(g); at != m.o.ID {
		if f := m.o.Store.Peers().Faults(at)[g.ID]; f.Epoch == g.Epoch {
			return f
		}
		return peers.Fault{}
	}
	fault := func(err error, hint string, lost bool) peers.Fault {
		return peers.Fault{Epoch: g.Epoch, Text: "node " + string(m.o.ID) + ": " + err.Error(), Hint: hint, Lost: lost}
	}
	if err := m.Missing(g); err != nil {
		return fault(err, redoubt.Hint(err), true)
	}
	if p, err := m.production(g.ID); err == nil {
		if err := p.checkFiles(); err != nil {
			return fault(err, "stop the clients and wait until redoubt status shows no lag. Then restart redoubtd on that node, and "+wayOn(g), false)
		}
		if err := p.damaged.Load(); err != nil {
			return fault(*err, redoubt.Hint(*err), false)
		}
		if err := cmp.Or(p.disks.Err(), p.journal.Err()); err != nil {
			return fault(err, redoubt.Hint(err), false)
		}
		if err := p.parted(); err != nil {
			return fault(err, redoubt.Hint(err), false)
		}
		if err := p.disks.NoSpace(); err != nil {
			return fault(err, redoubt.Hint(err), false)
		}
		if err := p.journal.Stats().NoSpace; err != nil {
			return fault(fmt.Errorf("the journal of the production disks cannot grow: %w", err), "free up space on that file system; no data is lost, and no restart is needed. Until then, new writes may wait and then fail", false)
		}
		return peers.Fault{}
	}
	err := m.whyClosed(m.dir(Spec{Group: g.ID, ID: ProductionID(g.Epoch)}))
	if err == nil {
		return peers.Fault{}
	}
	if errors.Is(err, errOlder) {
		return fault(err, "the production disks are not served. Check that data_dir is the right directory, restore the newest copy of that directory, and restart redoubtd. If the newest copy is lost, "+wayOn(g), true)
	}
	if errors.Is(err, errNoKey) {
		return fault(fmt.Errorf("the production disks are not served: %w", err), redoubt.Hint(err), false)
	}
	if errors.Is(err, errDamaged) {
		return fault(fmt.Errorf("the production disks are not served: %w", err), "if you have a copy of the damaged file as it was when redoubtd stopped, restore it and restart redoubtd. Otherwise "+wayOn(g), true)
	}
	return fault(fmt.Errorf("the production disks are not served: %w", err), "see that node's log for details. If the problem cannot be fixed, stop redoubtd on that node, and on another node "+wayOn(g), false)
}

// lost reports whether an instance that failed to open with err stays closed until a restart. Another
// node may take over such a production.
func lost(err error) bool { return errors.Is(err, errOlder) || errors.Is(err, errDamaged) }

// DamagedTests returns, by ID, why test failovers of the group could not be opened again on this node.
func (m *Manager) DamagedTests(id redoubt.GroupID) map[string]error {
	m.mu.Lock()
	defer m.mu.Unlock()
	out := map[string]error{}
	for dir, err := range m.closed {
		name := filepath.Base(dir)
		if _, test := TestNode(name); test && dir == m.dir(Spec{Group: id, ID: name}) && errors.Is(err, errDamaged) {
			out[name] = err
		}
	}
	return out
}

// noteClosed keeps why the instance in dir could not be opened again; nil forgets it.
func (m *Manager) noteClosed(dir string, why error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if why == nil {
		delete(m.closed, dir)
	} else {
		m.closed[dir] = why
	}
}

func (m *Manager) whyClosed(dir string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.closed[dir]
}

// exporter returns the node that has the production of g, if one has.
func exporter(g catalog.Group) redoubt.NodeID {
	return redoubt.NodeID(strings.TrimPrefix(g.Writer, catalog.TargetWriter("")))
}

// ownFaults is what the other nodes are told.
func (m *Manager) ownFaults() peers.Faults {
	out := peers.Faults{}
	for _, g := range m.o.Node.Catalog().Groups() {
		if f := m.Fault(g); f.Text != "" && exporter(g) == m.o.ID {
			out[g.ID] = f
		}
	}
	return out
}

// gone reports whether the node that has the production of g is not there, or says
// now that it has lost it.
func (m *Manager) gone(ctx context.Context, g catalog.Group) bool {
	at := exporter(g)
	if at == m.o.ID {
		return m.Fault(g).Lost
	}
	if !m.o.Node.Alive(at) {
		return true
	}
	said, err := m.o.Store.Peers().AskFaults(ctx, at)
	return err == nil && said[g.ID].Lost && said[g.ID].Epoch == g.Epoch
}
