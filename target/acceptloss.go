package target

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/document"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// An operator can give up the recovery points that need lost segments. That only records which
// segments were lost at the time, so that a later loss is reported again. Nothing is deleted:
// locks, holds and delays are not involved, and a point that lacks data still fails to read it.
var acceptedLossTable = document.Versioned[acceptedLoss]("accepted-loss")

// acceptedLoss lists the segments of a group whose loss has been accepted.
type acceptedLoss struct {
	UUID   string                        `json:"uuid"`
	Epochs map[redoubt.Epoch][][2]uint64 `json:"epochs"` // ranges of ordinals, with both ends included
}

// acceptedLossOf accepts nothing if the document cannot be read, which health reports.
func acceptedLossOf(c *catalog.Catalog, g *catalog.Group) acceptedLoss {
	a, err := acceptedLossTable.Value(c, string(g.ID))
	if err != nil || a.UUID != g.UUID {
		return acceptedLoss{}
	}
	return a
}

func (a acceptedLoss) has(sg *catalog.Segment) bool {
	return sg.Lost() && slices.ContainsFunc(a.Epochs[sg.Epoch], func(r [2]uint64) bool { return r[0] <= sg.Ordinal && sg.Ordinal <= r[1] })
}

// AcceptedLoss counts the group's segments that were given up and are still lost. bare is how many
// of them were stored with parity, and so are part of Redundancy.Bare.
func (s *Store) AcceptedLoss(g *catalog.Group) (lost, bare uint64) {
	for epoch, ranges := range acceptedLossOf(s.catalog, g).Epochs {
		l, b := s.catalog.CountLost(g.ID, epoch, ranges)
		lost, bare = lost+l, bare+b
	}
	return lost, bare
}

// AcceptLoss gives up the recovery points that need the segments that are lost now, and returns the
// number of those segments. It fails if a node that may still have one of their shards is down, or
// if the newest point cannot be read.
func (s *Store) AcceptLoss(ctx context.Context, id redoubt.GroupID) (segments uint64, err error) {
	refuse := func(why error, hint string) error {
		return &redoubt.Error{Op: "give up the unreadable recovery points of group", Object: string(id), Err: why, Hint: hint}
	}
	err = s.node.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		g, err := s.group(id)
		if err != nil {
			return nil, err
		}
		var accepted acceptedLoss
		if accepted, segments, err = s.findLost(&g); err != nil {
			return nil, refuse(err, "start or repair that node, or remove it if it is lost for good")
		}
		if segments == 0 {
			return nil, refuse(fmt.Errorf("no segment is lost: %w", redoubt.ErrState), "data on a node that is only down is not lost; see redoubt node list")
		}
		past, _ := c.Timeline(id)
		if err := s.LostData(ctx, id, past.Visible(g.Committed)); err != nil {
			hint := "if the host's disks are intact, first run redoubt resync " + string(id) + " --wait"
			if writer := states.Writer(g.Writer); writer.IsNode() {
				hint = health.LostSegments(id, g.State.String(), writer, 0, 0).Hint
			}
			return nil, refuse(fmt.Errorf("the newest recovery point is unreadable too (%v): %w", err, redoubt.ErrState), hint)
		}
		docs, err := acceptedLossTable.Put(c, string(id), &accepted)
		return append(docs, acceptedLossTable.Orphans(c)...), err
	})
	return segments, err
}

// moveAcceptedLoss accepts the loss of the packs that compaction is about to add, if it was accepted
// for all the segments that they replace.
func (s *Store) moveAcceptedLoss(ctx context.Context, g *catalog.Group, from []catalog.Segment, packs []uint64) error {
	return s.node.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		a := acceptedLossOf(c, g)
		if a.Epochs == nil || slices.ContainsFunc(from, func(sg catalog.Segment) bool { return !a.has(&sg) }) {
			return nil, nil
		}
		ranges := slices.DeleteFunc(slices.Clone(a.Epochs[g.PackEpoch()]), func(r [2]uint64) bool {
			lost, _ := c.CountLost(g.ID, g.PackEpoch(), [][2]uint64{r})
			return lost == 0
		})
		for _, ordinal := range packs {
			ranges = append(ranges, [2]uint64{ordinal, ordinal})
		}
		a.Epochs = maps.Clone(a.Epochs)
		a.Epochs[g.PackEpoch()] = ranges
		return acceptedLossTable.Put(c, string(g.ID), &a)
	})
}

// findLost lists the group's lost segments. A node can store a shard before the catalog records it,
// so a segment counts as lost for certain only while all its remaining nodes are working.
func (s *Store) findLost(g *catalog.Group) (found acceptedLoss, segments uint64, err error) {
	down := map[redoubt.NodeID]bool{}
	for _, n := range s.catalog.Nodes() {
		down[n.ID] = !s.node.Alive(n.ID) || s.Failed(n.ID) != ""
	}
	found = acceptedLoss{UUID: g.UUID, Epochs: map[redoubt.Epoch][][2]uint64{}}
	for _, e := range g.StoredEpochs() {
		inRange := false // Pruned segments never return, so a range can span them.
		for sg := range s.catalog.EachLeft(g.ID, e, 0) {
			if !sg.Lost() {
				inRange = false
				continue
			}
			if i := slices.IndexFunc(sg.Nodes, func(n redoubt.NodeID) bool { return down[n] }); i >= 0 {
				return found, 0, fmt.Errorf("node %s is down or has failed, and may still have some of the data: %w", sg.Nodes[i], redoubt.ErrUnavailable)
			}
			if ranges := found.Epochs[e]; inRange {
				ranges[len(ranges)-1][1] = sg.Ordinal
			} else {
				found.Epochs[e] = append(ranges, [2]uint64{sg.Ordinal, sg.Ordinal})
			}
			segments, inRange = segments+1, true
		}
	}
	return found, segments, nil
}
