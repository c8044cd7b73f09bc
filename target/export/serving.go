package export

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/document"
)

// Production changes its node in two ways. Both commit a command that starts an epoch and replaces the
// group's Serving document. Any other change of that document voids such a command while it is in
// flight. The new epoch begins after the last write that is safe (safe.go).
//
// A move (move.go) loses nothing:
//
//  1. The new node checks that it can serve the disks, and sets MovingTo.
//  2. The serving node pauses its clients, waits until its writes are safe, and commits the command.
//     If it gives up or restarts instead, it clears MovingTo before it serves again.
//  3. The new node opens the disks, and clears Pending before it serves them. Until then the old node
//     is its standby, and can take the disks back.
//
// If the writes do not become safe, a move to the standby flushes them to its log instead, and ends
// like a takeover.
//
// A takeover (takeover.go) loses only writes that were not flushed. It relies on three rules:
//
//   - While the document names a Standby, that node's Log reaches the last flushed write, and omits
//     only writes that are safe or Released. So the serving node fills a log before it records it, and
//     relies on no log while a change of the standby is undecided (mirror.go).
//   - The standby confirms a request only if, after the sync, its catalog still has the request's
//     epoch. So the log that it replays after the command has every write that it confirmed (standby.go).
//   - Each confirmation is also a lease, without which the serving node sends no reply to a client.
//     The standby lets the last lease expire before it serves.

// Serving is what the nodes agree on about the production disks of a group in one epoch.
type Serving struct {
	UUID  string        `json:"uuid"`
	Epoch redoubt.Epoch `json:"epoch"`
	First redoubt.Epoch `json:"first"` // the epoch of the failover that this production continues

	Standby redoubt.NodeID `json:"standby,omitempty"` // takes over if the serving node fails
	Log     string         `json:"log,omitempty"`     // the ID of the standby's log
	// Released, unless it is 0, says that some writes up to this LSN are neither safe nor in the log.
	Released redoubt.LSN `json:"released,omitempty"`
	// Stopped says that the serving daemon has shut down, and has flushed every acknowledged write.
	// A takeover then loses nothing, and the clients can continue.
	Stopped bool `json:"stopped,omitempty"`

	MovingTo redoubt.NodeID `json:"moving_to,omitempty"`
	Reason   string         `json:"reason,omitempty"`  // for the NodeChange of that move
	Pending  bool           `json:"pending,omitempty"` // the disks have not been served in this epoch yet
	Error    string         `json:"error,omitempty"`   // why the last move failed

	TakeoverError string `json:"takeover_error,omitempty"` // why the standby cannot take over, although it should
	CannotHeal    string `json:"cannot_heal,omitempty"`    // why the serving node does not store lost data again

	// Local says that the serving node has had all blocks in this epoch, so no former node need keep its copy.
	Local bool `json:"local,omitempty"`

	// Generation and Hydrate are for the Spec on the next node.
	Generation string `json:"generation,omitempty"`
	Hydrate    bool   `json:"hydrate,omitempty"`

	Changes []NodeChange `json:"changes,omitempty"` // the latest ones, oldest first
}

// NodeChange records a move or a takeover.
type NodeChange struct {
	Epoch redoubt.Epoch  `json:"epoch"` // that it started
	From  redoubt.NodeID `json:"from"`
	To    redoubt.NodeID `json:"to"`
	At    time.Time      `json:"at"`
	// Reason says why production has left a running node by itself. It is empty for other changes.
	Reason string `json:"reason,omitempty"`
	// Paused is how long a move had paused the clients when it was proposed.
	Paused time.Duration `json:"paused,omitempty"`
	// Lost marks a takeover that may have lost writes that were not flushed. Recovered is the last LSN
	// of the previous epoch that a takeover has kept.
	Lost      bool        `json:"lost,omitempty"`
	Recovered redoubt.LSN `json:"recovered,omitempty"`
}

const keptChanges = 8

var servingTable = document.Versioned[Serving]("serving") // by group

// ServingOf returns how the production disks of g are served in its current epoch.
func ServingOf(c *catalog.Catalog, g catalog.Group) Serving {
	s, _, _ := readServing(c, g) // The site's health reports a document that cannot be read.
	return s
}

// readServing also returns the document, for its replacement. One of an earlier failover counts as empty.
func readServing(c *catalog.Catalog, g catalog.Group) (Serving, catalog.Document, error) {
	doc := c.Document(servingTable.Kind, string(g.ID))
	s, err := servingTable.Decode(doc)
	if s != nil && s.UUID == g.UUID && s.First <= g.Epoch && g.Epoch <= s.Epoch { // g may be older than the document
		return *s, doc, nil
	}
	return Serving{UUID: g.UUID, Epoch: g.Epoch, First: g.Epoch}, doc, err
}

// LastChange returns the change that started the epoch. It is zero if a failover did.
func (s Serving) LastChange() NodeChange {
	if len(s.Changes) == 0 {
		return NodeChange{}
	}
	return s.Changes[len(s.Changes)-1]
}

// serving reads a group and its document from this node's catalog. It fails with ErrFenced if the epoch is over.
func (nd *node) serving(id redoubt.GroupID, epoch redoubt.Epoch) (catalog.Group, Serving, catalog.Document, error) {
	g, _ := nd.o.Node.Catalog().Group(id)
	s, doc, err := readServing(nd.o.Node.Catalog(), g)
	if err == nil && s.Epoch != epoch {
		err = epochOver(id, epoch)
	}
	return g, s, doc, err
}

func epochOver(id redoubt.GroupID, epoch redoubt.Epoch) error {
	return &redoubt.Error{Op: "use the production disks of group", Object: string(id), Err: fmt.Errorf("epoch %d has ended: %w", epoch, redoubt.ErrFenced)}
}

// amendServing writes the document of an epoch, even if change leaves it as it is.
func (nd *node) amendServing(ctx context.Context, id redoubt.GroupID, epoch redoubt.Epoch, change func(*Serving)) error {
	return nd.o.Node.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		_, s, doc, err := nd.serving(id, epoch)
		if err != nil {
			return nil, err
		}
		change(&s)
		doc.Body, err = servingTable.Encode(&s)
		return append(servingTable.Orphans(c), doc), err
	})
}

// proposeMove commits a change of node. s becomes the new epoch's document, in place of cmd.Document.
// If s names a log, that log has the writes after cmd.Head.
func (nd *node) proposeMove(ctx context.Context, cmd catalog.MoveProduction, s Serving, change NodeChange) (err error) {
	s.Epoch, s.Pending, s.MovingTo, s.Reason, s.Released = s.Epoch+1, true, "", "", 0
	s.Local = false
	change.Epoch, change.To, change.At = s.Epoch, cmd.To, nd.o.Now()
	s.Changes = append(s.Changes[max(0, len(s.Changes)-keptChanges+1):], change)
	cmd.Now = change.At.UnixNano()
	if cmd.Document.Body, err = servingTable.Encode(&s); err != nil {
		return err
	}
	var command catalog.Command = cmd
	if s.Log != "" {
		command = catalog.ResumeProduction(cmd)
	}
	_, err = nd.o.Node.Propose(ctx, command)
	return err
}

// Candidates returns the other nodes that could serve the production disks of g. Those with sound
// storage come first, then those in another failure domain, then those that serve the fewest groups.
func (nd *node) Candidates(g catalog.Group) (ids []redoubt.NodeID) {
	c := nd.o.Node.Catalog()
	groups, load := c.Groups(), map[redoubt.NodeID]int{}
	for _, other := range groups {
		load[exporter(other)]++
	}
	from, _ := c.Node(exporter(g))
	for _, n := range c.Nodes() {
		if responds := nd.o.Node.Alive(n.ID) && nd.o.Store.Peers().Up(n.ID); responds && n.ID != from.ID && n.State == catalog.NodeActive {
			ids = append(ids, n.ID)
		}
		if !nd.o.Node.Sound(n.ID) || nd.o.Node.Slower(n.ID, from.ID) {
			load[n.ID] += 2 * len(groups)
		}
		if n.Domain != "" && n.Domain == from.Domain {
			load[n.ID] += len(groups)
		}
	}
	slices.SortStableFunc(ids, func(a, b redoubt.NodeID) int { return cmp.Compare(load[a], load[b]) })
	return ids
}

// FlushesOnSite reports whether the policy asks that the flushes of g survive the loss of a node, and
// the site can provide that. With fewer than three nodes, the quorum would not survive it.
func (nd *node) FlushesOnSite(g catalog.Group) bool {
	if nd.o.SiteFlush == nil || !nd.o.SiteFlush(g) {
		return false
	}
	return g.M > 0 && len(nd.o.Node.Catalog().Nodes()) >= 3
}
