package sharing

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/share/agent"
	"github.com/redoubt-dr/redoubt/internal/site/document"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/target/export"
	"github.com/redoubt-dr/redoubt/timeline"
)

const (
	amendTimeout = 5 * time.Second
	// reopenTimeout is how long a restarted node leaves the agent alone while its keys or its test failovers are not open yet.
	reopenTimeout = 30 * time.Second
)

// A portal says which node shares the production disks of a group. The package comment has the protocol.
type portal struct {
	UUID       string         `json:"uuid"`
	Generation string         `json:"generation"`
	Epoch      redoubt.Epoch  `json:"epoch"` // one in which the disks had this generation
	Node       redoubt.NodeID `json:"node"`

	// The serving node writes these.
	Disks     []servedDisk `json:"disks"`
	Withdrawn bool         `json:"withdrawn,omitempty"`

	Reports []report `json:"reports,omitempty"` // Node writes these.
}

type servedDisk struct {
	ID     redoubt.DiskID `json:"id"`
	Export string         `json:"export"` // the NBD name, with the generation
	Size   uint64         `json:"size"`
}

var portalTable = document.Versioned[portal]("share-portal")

func atSite(g catalog.Group) bool { return states.Writer(g.Writer).IsNode() }

// portalOf returns the portal of the group's present production, or nil.
func portalOf(c *catalog.Catalog, g catalog.Group) *portal {
	if !atSite(g) {
		return nil
	}
	p, _ := portalTable.Get(c, string(g.ID)) // The site's health reports a document that cannot be read.
	if p == nil || p.UUID != g.UUID || p.Epoch < export.GenerationStart(c, g) {
		return nil
	}
	return p
}

func servedDisks(in *export.Instance) (out []servedDisk) {
	names := in.ExportNames()
	for _, d := range in.CurrentDisks() {
		out = append(out, servedDisk{ID: d.ID, Export: names[d.Name], Size: d.Size})
	}
	return out
}

// sharedTest leaves out the instances that recovery checks, and readers of branches, open for themselves.
func sharedTest(in *export.Instance) bool {
	return in.Kind == export.KindTest && in.Check == "" && in.Branch == ""
}

func keyOf(in *export.Instance) exportKey {
	if in.Kind == export.KindTest {
		return exportKey{in.Group, in.ID}
	}
	return exportKey{group: in.Group}
}

// editPortal stores what change makes of a group's portal, unless that is nil. change gets a copy,
// or nil. The next sync repeats an edit that has failed.
func (s *Site) editPortal(ctx context.Context, id redoubt.GroupID, change func(catalog.Group, *portal) *portal) {
	decide := func(c *catalog.Catalog) ([]catalog.Document, error) {
		g, _ := c.Group(id)
		doc := c.Document(portalTable.Kind, string(id)) // first, so that the edit fails if the portal changes after it
		next := change(g, portalOf(c, g))
		if next == nil || reflect.DeepEqual(next, portalOf(c, g)) {
			return nil, nil
		}
		var err error
		doc.Body, err = portalTable.Encode(next)
		return []catalog.Document{doc}, err
	}
	if docs, _ := decide(s.node.Catalog()); len(docs) == 0 || s.node.Quorum().Lost {
		return
	}
	ctx, cancel := context.WithTimeout(effect.Ignore(ctx), amendTimeout)
	defer cancel()
	if err := s.node.Amend(ctx, decide); err != nil {
		s.o.Logger.Debug("cannot record the iSCSI portal of a group", "group", string(id), "err", err)
	}
}

// announce describes a production that this node serves, and makes this node the portal of a new generation.
func (s *Site) announce(ctx context.Context, in *export.Instance) {
	s.editPortal(ctx, in.Group, func(g catalog.Group, p *portal) *portal {
		if g.UUID != in.UUID || g.Epoch != in.Epoch || p == nil && len(s.settings(g, false)) == 0 {
			return nil
		}
		if p == nil || p.Generation != in.ClientGeneration() || s.removed(p.Node) {
			p = &portal{UUID: g.UUID, Generation: in.ClientGeneration(), Epoch: g.Epoch, Node: s.node.ID()}
		}
		p.Disks, p.Withdrawn = servedDisks(in), s.isWithdrawn(keyOf(in))
		return p
	})
}

func (s *Site) removed(id redoubt.NodeID) bool {
	n, ok := s.node.Catalog().Node(id)
	return !ok || n.State == catalog.NodeRemoved
}

// publish tells the other nodes the states of the production shares whose portal this node is.
func (s *Site) publish(ctx context.Context) {
	for _, doc := range s.node.Catalog().Documents(portalTable.Kind) {
		s.editPortal(ctx, redoubt.GroupID(doc.Name), func(g catalog.Group, p *portal) *portal {
			if p == nil || p.Node != s.node.ID() {
				return nil
			}
			p.Reports = s.ownReports(g, p)
			return p
		})
	}
}

// ownReports leaves out the shares of earlier generations.
func (s *Site) ownReports(g catalog.Group, p *portal) (out []report) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.luns {
		if l.exportKey == (exportKey{group: g.ID}) && slices.ContainsFunc(p.Disks, func(d servedDisk) bool { return d.Export == l.share.Export }) {
			out = append(out, l.report)
		}
	}
	return out
}

func (s *Site) list(ctx context.Context) (luns []lun, known bool) {
	c, exports := s.node.Catalog(), s.exports.Load()
	if exports == nil || c.Index() < s.node.LogEndAtStart() {
		return nil, false
	}
	instances := exports.Instances()
	for _, in := range instances {
		if in.Kind == export.KindFailover {
			s.announce(ctx, in)
		}
	}
	for _, doc := range c.Documents(settingsTable.Kind) {
		g, _ := c.Group(redoubt.GroupID(doc.Name))
		if p := portalOf(c, g); p != nil && p.Node == s.node.ID() && !p.Withdrawn {
			socket, _, _ := exports.Address(g) // The agent waits for a socket that is not open yet.
			luns = append(luns, s.lunsOf(g, exportKey{group: g.ID}, socket, p.Disks, "")...)
		}
		if s.reopening(g, instances) {
			return nil, false
		}
		for _, in := range instances {
			if in.UUID == g.UUID && sharedTest(in) { // A node that was restored from a backup may use a test's ID again.
				luns = append(luns, s.lunsOf(g, keyOf(in), in.Socket, servedDisks(in), fmt.Sprint(" ", in.Created.UnixNano()))...)
			}
		}
	}
	if s.starting() && slices.ContainsFunc(luns, func(l lun) bool { return l.report.State == agent.Failed }) {
		return nil, false // The keys may not be open yet.
	}
	s.reopened = true
	return luns, true
}

func (s *Site) starting() bool { return !s.reopened && time.Since(s.started) < reopenTimeout }

// reopening reports whether this node has just started, and a shared test failover is not open yet.
func (s *Site) reopening(g catalog.Group, open []*export.Instance) bool {
	if !s.starting() || len(s.settings(g, true)) == 0 {
		return false
	}
	return slices.ContainsFunc(s.node.Catalog().Retention(g.ID).Pins, func(p timeline.Pin) bool {
		node, _ := export.TestNode(p.Name)
		return node == s.node.ID() && !slices.ContainsFunc(open, func(in *export.Instance) bool { return in.ID == p.Name })
	})
}

// lunsOf returns the shares of an export. suffix distinguishes generations that have the same name.
func (s *Site) lunsOf(g catalog.Group, key exportKey, socket string, disks []servedDisk, suffix string) (luns []lun) {
	test := key.test != ""
	list := s.settings(g, test)
	for _, d := range disks {
		x := list.find(d.ID, test)
		if x == nil {
			continue
		}
		secret, err := s.secret(g, x)
		target, serial := identity(g.ID, g.UUID, x.Name, d.Export+suffix)
		l := s.o.newLUN(key, x, secret, socket, d.Export, d.Size, target, serial)
		if err != nil {
			l.report.fail(err)
		}
		luns = append(luns, l)
	}
	return luns
}

// productionReports returns the states of a group's production shares, whichever node has them.
func (s *Site) productionReports(id redoubt.GroupID) []report {
	g, _ := s.node.Catalog().Group(id)
	switch p := portalOf(s.node.Catalog(), g); {
	case p == nil:
		return nil
	case p.Node == s.node.ID():
		return s.ownReports(g, p)
	default:
		return p.Reports
	}
}

// liveReports returns those of this node's test failovers of a group, or else those of its production,
// unless the portal does not respond, and its reports may be outdated.
func (s *Site) liveReports(g catalog.Group, test bool) (out []report) {
	if test {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, l := range s.luns {
			if l.group == g.ID && l.test != "" {
				out = append(out, l.report)
			}
		}
	} else if p := portalOf(s.node.Catalog(), g); p != nil && s.node.Alive(p.Node) {
		out = s.productionReports(g.ID)
	}
	return out
}

// status returns the state of production's share. Settings for tests count as stored.
func (s *Site) status(id redoubt.GroupID, x *settings) Status {
	c := s.node.Catalog()
	g, _ := c.Group(id)
	serving, failedOver := states.Writer(g.Writer).Node()
	if x.Test || !failedOver || !x.inGroup(g) {
		return x.stored()
	}
	p := portalOf(c, g)
	if p == nil {
		st := x.status(nil, serving)
		moved := export.ServingOf(c, g).LastChange().At
		if min(time.Since(time.Unix(0, max(g.PromotedAt, x.Revision))), time.Since(moved)) > StartTimeout {
			st.State, st.Error, st.Hint = StateFailed, "node "+serving+" has not shared the disk", "check that the node is running, and that it has the same version as the others"
		}
		return st
	}
	st := x.status(s.productionReports(id), string(p.Node))
	if !s.node.Alive(p.Node) {
		st.State, st.Sessions, st.connections = StateFailed, nil, 0
		st.Error = fmt.Sprintf("node %s, which has the portal, does not respond", p.Node)
		st.Hint = "start that node; if it is lost, remove it from the site, and connect the initiators to the new portal"
	}
	return st
}

// Withdraw implements export.Options.WithdrawShares.
func (s *Site) Withdraw(in *export.Instance) (initiators []string, resume func()) {
	key := keyOf(in)
	return s.withdraw(key, func() []report {
		if key.test != "" {
			return s.reports(key)
		}
		return s.productionReports(in.Group)
	})
}
