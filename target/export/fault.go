package export

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/target/peers"
)

// faults reports what is wrong with the productions of this node and of the others.
type faults struct {
	*node
	registry *registry
}

// Fault says what is wrong with the production of g at the master target that has
// it; the zero value: nothing that is known. Of another node it is a second or so old.
func (fl *faults) Fault(g catalog.Group) peers.Fault {
	if at := exporter(g); at != fl.o.ID {
		if f := fl.o.Store.Peers().Faults(at)[g.ID]; f.Epoch == g.Epoch {
			return f
		}
		return peers.Fault{}
	}
	hint, lost, err := fl.ownFault(g)
	var f peers.Fault
	if p, closed := fl.registry.production(g.ID); closed == nil && p.Epoch == g.Epoch {
		f.Waiting, f.Writers = fl.Waiting(p.Instance), p.server.WriterConflict()
	}
	if err == nil && f == (peers.Fault{}) {
		return f
	}
	if f.Epoch = g.Epoch; err == nil {
		return f
	}
	f.Text, f.Hint, f.Lost, f.Full = "node "+string(fl.o.ID)+": "+err.Error(), cmp.Or(hint, redoubt.Hint(err)), lost, vfs.IsNoSpace(err)
	if f.Full && len(fl.Candidates(g)) > 0 {
		f.Hint += ". If another node has room, you can also run: redoubt failover move " + string(g.ID)
	}
	return f
}

// Waiting describes the requests to an instance of this node that have waited some seconds for unreachable data.
func (fl *faults) Waiting(in *Instance) peers.Waiting {
	w := in.disks.Waiting()
	var names []string
	for _, n := range w.Nodes {
		if info, _ := fl.o.Node.Catalog().Node(n); info.State.Member() {
			names = append(names, string(n))
		}
	}
	switch {
	case len(names) > 0:
		return peers.Waiting{Requests: w.Requests, Nodes: strings.Join(names, ", ")}
	case w.Err != nil:
		return peers.Waiting{Requests: w.Requests, Cause: clip(strings.ReplaceAll(w.Err.Error(), "\n", "; "))}
	}
	return peers.Waiting{}
}

// ownFault returns what is wrong with this node's production of g, and a hint that replaces the error's.
func (fl *faults) ownFault(g catalog.Group) (hint string, isLost bool, err error) {
	if err := fl.Missing(g); err != nil {
		return "", true, err
	}
	if p, err := fl.registry.production(g.ID); err == nil {
		hint, err = p.fault(g)
		return hint, false, err
	}
	switch err = fl.registry.whyClosed(fl.dir(Spec{Group: g.ID, ID: ProductionID(g.Epoch)})); {
	case err == nil:
		return "", false, nil
	case errors.Is(err, errOlder):
		return "the production disks are not served. Check that data_dir is the right directory, restore the newest copy of that directory, and restart redoubtd. If the newest copy is lost, " + wayOn(g), true, err
	case errors.Is(err, errNoKey):
	case errors.Is(err, errCopyOnly), errors.Is(err, errNoQuorum):
		if !fl.o.Node.Quorum().Lost {
			return "", false, nil // The disks are being reopened, and the standby should wait for that.
		}
		hint = "start the other nodes. If they are lost, copy the disks with nbdcopy before anything else, as docs/emergency/quorum-lost.md describes"
	case errors.Is(err, errDamaged):
		hint, isLost = "if you have a copy of the damaged file as it was when redoubtd stopped, restore it and restart redoubtd. Otherwise "+wayOn(g), true
	default:
		hint = "see that node's log for details. If the problem cannot be fixed, stop redoubtd on that node, and on another node " + wayOn(g)
	}
	return hint, isLost, fmt.Errorf("the production disks are not served: %w", err)
}

// fault is ownFault for a production that is open.
func (p *production) fault(g catalog.Group) (hint string, err error) {
	if err := p.checkFiles(); err != nil {
		return "stop the clients and wait until redoubt status shows no lag. Then restart redoubtd on that node, and " + wayOn(g), err
	}
	if err := p.damaged.Load(); err != nil {
		return "", *err
	}
	if err := cmp.Or(p.disks.Err(), p.journal.Err(), p.parted(), p.disks.NoSpace()); err != nil {
		return "", err
	}
	if err := p.journal.Stats().NoSpace; err != nil {
		if !redoubt.IsExhausted(err) {
			hint = "free up space on that file system; no data is lost, and no restart is needed. Until then, new writes may wait and then fail"
		}
		return hint, fmt.Errorf("the journal of the production disks cannot grow: %w", err)
	}
	return "", nil
}

// lost reports whether an instance that failed to open with err stays closed until a restart. Another
// node may take over such a production.
func lost(err error) bool { return errors.Is(err, errOlder) || errors.Is(err, errDamaged) }

// exporter returns the node that has the production of g, if one has.
func exporter(g catalog.Group) redoubt.NodeID {
	return redoubt.NodeID(strings.TrimPrefix(g.Writer, catalog.TargetWriter("")))
}

// ownFaults is what the other nodes are told.
func (fl *faults) ownFaults() peers.Faults {
	out := peers.Faults{}
	for _, g := range fl.o.Node.Catalog().Groups() {
		if f := fl.Fault(g); f != (peers.Fault{}) && exporter(g) == fl.o.ID {
			out[g.ID] = f
		}
	}
	return out
}

// gone reports whether the node that has the production of g is not there, or says
// now that it has lost it.
func (fl *faults) gone(ctx context.Context, g catalog.Group) bool {
	at := exporter(g)
	if at == fl.o.ID {
		return fl.Fault(g).Lost
	}
	if !fl.o.Node.Alive(at) {
		return true
	}
	said, err := fl.o.Store.Peers().AskFaults(ctx, at)
	return err == nil && said[g.ID].Lost && said[g.ID].Epoch == g.Epoch
}

// CheckProduction returns the damage that keeps this node's production of a group from being failed
// back until an operator acts. A proof that has failed does not count, because a failback repeats it.
func (fl *faults) CheckProduction(id redoubt.GroupID) error {
	p, err := fl.registry.production(id)
	if err != nil {
		return err
	}
	if err := p.parted(); err != nil {
		return err
	}
	s := p.reverseStatus()
	if s != nil {
		s.Proof.Err = nil
	}
	return s.lastingObstacle()
}
