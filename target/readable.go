package target

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/shards"
	"github.com/redoubt-dr/redoubt/target/view"
	"github.com/redoubt-dr/redoubt/timeline"
)

// ErrCheckUnfinished means that a ReadCheck reached its time limit without finding a problem.
var ErrCheckUnfinished = errors.New("the check found no problem, but did not finish in time")

// ReadCheck tests whether this node can read recovery points of a group now, without reading all of
// their data. It has three steps:
//
//  1. It asks the nodes which shards of the point's history they have.
//  2. If a segment has too few, it searches the index for data of the point in such a segment. A
//     segment whose blocks were all overwritten does not matter.
//  3. It reads a block of each disk.
//
// Corruption within a shard is found only by a read of that part, or by the scrub. The nodes' answers
// are kept, so a ReadCheck is for one operation.
type ReadCheck struct {
	// Limit is how long the check of one point may take; 0 means no limit. It is exceeded only to
	// wait for a node without which a segment cannot be read.
	Limit time.Duration
	// Ranges returns the parts of a disk that must be readable. By default, that is all of it.
	Ranges func(redoubt.Disk) iter.Seq[redoubt.Extent]

	store  *Store
	group  *catalog.Group
	survey *shards.Survey
	advice string // ends the hint, unless the caller searches for a readable point itself
}

// ReadCheck returns a new check for a group.
func (s *Store) ReadCheck(g catalog.Group) *ReadCheck {
	return &ReadCheck{store: s, group: &g, survey: s.shards.Survey(&g, s.node.Alive),
		Ranges: func(d redoubt.Disk) iter.Seq[redoubt.Extent] { return slices.Values([]redoubt.Extent{{Len: d.Size}}) }}
}

// Check returns why v cannot be read, ErrCheckUnfinished, or nil.
func (c *ReadCheck) Check(ctx context.Context, v *view.View) error {
	var until time.Time
	if c.Limit > 0 {
		until = time.Now().Add(c.Limit / 2)
	}
	surveyed := c.survey.Extend(ctx, v.Position(), until)
	limited := ctx
	if c.Limit > 0 {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, c.Limit/2+max(0, time.Until(until)))
		defer cancel()
	}
	var err error
	if c.survey.AnyMissing() || !surveyed && c.degraded() {
		err = c.find(v, func(d redoubt.DiskID, e redoubt.Extent) (*index.Piece, error) {
			return v.Find(limited, d, e, c.survey.Missing)
		})
	}
	if err == nil {
		err = c.sample(limited, v)
	}
	_, proven := errors.AsType[*missingData](err)
	timedOut := c.Limit > 0 && (limited.Err() != nil || errors.Is(err, context.DeadlineExceeded))
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err == nil && !surveyed, err != nil && timedOut && !proven:
		return ErrCheckUnfinished
	}
	return err
}

// degraded reports whether segments that the survey has not reached may be missing.
func (c *ReadCheck) degraded() bool {
	silent := func(n catalog.NodeInfo) bool { return n.State.Member() && c.survey.Silent(n.ID) }
	return c.store.catalog.Redundancy(c.group.ID).Lost > 0 || slices.ContainsFunc(c.store.catalog.Nodes(), silent)
}

// findLost fails if data of the point is lost. It makes no survey.
func (c *ReadCheck) findLost(ctx context.Context, v *view.View) error {
	c.advice = fmt.Sprintf("; an earlier recovery point may still be readable: try redoubt failover test %s --at TIME", c.group.ID)
	d, piece, err := v.AnyLost(ctx)
	if err != nil || piece == nil {
		return err
	}
	return c.describe(d, piece)
}

// find describes the first data of the point that search returns.
func (c *ReadCheck) find(v *view.View, search func(redoubt.DiskID, redoubt.Extent) (*index.Piece, error)) error {
	for _, d := range v.Disks() {
		for e := range c.Ranges(d) {
			piece, err := search(d.ID, e)
			if err != nil {
				return &redoubt.Error{Op: "find the data of disk", Object: d.Name, Err: err}
			}
			if piece != nil {
				return c.describe(d, piece)
			}
		}
	}
	return nil
}

func (c *ReadCheck) sample(ctx context.Context, v *view.View) error {
	for _, d := range v.Disks() {
		for e := range c.Ranges(d) {
			if err := v.Sample(ctx, d.ID, e); err != nil {
				return &redoubt.Error{Op: "read disk", Object: d.Name, Err: err}
			}
			break
		}
	}
	return nil
}

// missingData is the first range of a disk that lies in a segment with too few shards.
type missingData struct {
	extent  redoubt.Extent
	segment catalog.Segment
	written redoubt.LSN // of the data, if it is in a pack
}

func (m *missingData) Error() string {
	return fmt.Sprintf("too few shards are available for some of its data, starting with %d bytes at offset %d", m.extent.Len, m.extent.Off)
}

func (m *missingData) Unwrap() error {
	if m.segment.Lost() {
		return redoubt.ErrCorrupt
	}
	return shards.ErrMissing
}

func (c *ReadCheck) describe(d redoubt.Disk, piece *index.Piece) error {
	sg, err := c.store.shards.Segment(shards.SeriesOf(c.group, piece.Ref.Epoch), piece.Ref.Ordinal)
	if err != nil {
		return err
	}
	var silent []string
	for _, n := range sg.Nodes {
		if c.survey.Silent(n) {
			silent = append(silent, string(n))
		}
	}
	hint := "run redoubt status to see whether a node has lost its key or its data"
	switch {
	case !sg.Lost() && len(silent) > 0:
		hint = "start redoubtd on " + strings.Join(silent, ", ")
	case sg.Lost() && c.group.Permits(catalog.OpResynchronise) == nil:
		hint = fmt.Sprintf("the host sends the missing data again by itself; if it does not, and its disks are intact, run redoubt resync %s", c.group.ID)
	}
	hint += c.advice
	return &redoubt.Error{Op: "read disk", Object: d.Name, Err: &missingData{piece.Extent, sg, piece.Written}, Hint: hint}
}

// Newest returns the newest recovery point at or before from that passes the check. It searches
// until ctx ends, and goes back by whole segments.
func (c *ReadCheck) Newest(ctx context.Context, from redoubt.Position) (p redoubt.Position, written time.Time, ok bool) {
	for from.LSN > 0 && ctx.Err() == nil {
		p, written, err := c.store.history.Resolve(ctx, c.group.ID, timeline.PointSpec{Before: from})
		if errors.Is(err, redoubt.ErrNotFound) {
			break
		}
		if err == nil {
			if from, err = p, c.checkPosition(ctx, p); err == nil || errors.Is(err, ErrCheckUnfinished) {
				return p, written, true
			}
		}
		from = c.group.Written(from)
		sg, found := c.store.catalog.FindSegment(c.group.ID, from.Epoch, from.LSN)
		if missing, known := errors.AsType[*missingData](err); known {
			sg = missing.segment // All points since then need that data too.
			if at, ok := c.group.Lineage.WriteAt(from, missing.written); ok {
				sg.Epoch, sg.First = at.Epoch, at.LSN
			}
		} else if !found {
			break
		}
		from = c.group.Written(redoubt.Position{Epoch: sg.Epoch, LSN: sg.First - 1})
	}
	return redoubt.Position{}, time.Time{}, false
}

func (c *ReadCheck) checkPosition(ctx context.Context, p redoubt.Position) error {
	v, err := c.store.View(ctx, c.group.ID, p)
	if err != nil {
		return err
	}
	defer v.Close()
	return c.Check(ctx, v)
}
