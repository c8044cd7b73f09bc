package export

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
)

// DefaultLimit is how long the writers at the source stay stopped before a
// planned failover is called off, unless the operator says otherwise.
const DefaultLimit = 60 * time.Second

// left is how much of the limit of a step that began at began, Unix nanoseconds, is
// left: never more than all of it, though the clock may have been set back since.
func left(limit time.Duration, began int64, now time.Time) time.Duration {
	return limit - max(0, now.Sub(time.Unix(0, began)))
}

// waitSource waits until the source has ended the step, for as long as it may take. A host that
// reads a captured VM's disks sets the job's Hint, and the limit then counts from its last progress.
func (sp *steps) waitSource(ctx context.Context, j catalog.Job, limit time.Duration) (done, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wait := left(limit, j.StepBegan(), sp.o.Now())
	if j.Hint != "" {
		wait = limit
	}
	timeout := time.AfterFunc(wait, cancel)
	defer timeout.Stop()
	var read uint64
	now := j
	for c := range sp.changes(ctx) {
		var ok bool
		if now, ok = c.Job(j.Group, j.ID); !ok || !now.Running() || now.Step != j.Step {
			return done{moved: true}, nil
		}
		if now.Hint != "" {
			if now.Done > read {
				timeout.Reset(limit)
			}
			read = now.Done
		}
	}
	hint := "check that the host is running and can reach the secondary site: run redoubt status on the host"
	if now.Total > now.Done {
		hint = fmt.Sprintf("the network link does not keep up with the writes: the secondary site has stored %d of %d writes", now.Done, now.Total)
	}
	return done{}, &redoubt.Error{Op: "wait for the host of group", Object: string(j.Group), Err: fmt.Errorf("the failover step %s took longer than %s: %w", j.Step, limit, redoubt.ErrUnavailable), Hint: cmp.Or(now.Hint, hint)}
}

// drained waits until everything that the source wrote is stored.
func (sp *steps) drained(ctx context.Context, j catalog.Job) (done, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(j.Limit))
	defer cancel()
	want := redoubt.Position{Epoch: j.Epoch, LSN: j.Head}
	var g catalog.Group
	for c := range sp.changes(ctx) {
		switch g, _ = c.Group(j.Group); {
		case g.Committed == want:
			return done{note: "all writes up to position " + want.String() + " are stored"}, nil
		case g.Epoch != j.Epoch || g.Committed.LSN > want.LSN:
			return done{}, &redoubt.Error{Op: "replicate the last writes of group", Object: string(j.Group), Err: fmt.Errorf("writes are stored up to position %s, but the host reported its last write at position %s: %w", g.Committed, want, redoubt.ErrState),
				Hint: "a client wrote to the disks after the host had stopped writes for the failover; the group stays on the host"}
		}
	}
	return done{}, &redoubt.Error{Op: "replicate the last writes of group", Object: string(j.Group), Err: fmt.Errorf("replication reached only position %s instead of %s within %s: %w", g.Committed, want, time.Duration(j.Limit), redoubt.ErrUnavailable),
		Hint: "the network link is too slow or down; use --stop-limit to allow more time"}
}

// compare reads what the source wrote last and holds it against the source's hash.
func (sp *steps) compare(ctx context.Context, g catalog.Group, j catalog.Job) (done, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(j.Limit))
	defer cancel()
	p := redoubt.Position{Epoch: j.Epoch, LSN: j.Head}
	v, err := sp.o.Store.View(ctx, j.Group, p)
	if err != nil {
		return done{}, err
	}
	defer func() { _ = v.Close() }()
	if err := sp.points.CheckNewest(ctx, g, true); err != nil { // A node may have failed, or taken the job over, since it began.
		return done{}, err
	}
	var xs []ship.DiskExtent
	var n uint64
	for _, x := range j.Proof {
		xs, n = append(xs, ship.DiskExtent(x)), n+x.Extent.Len
	}
	sum, err := ship.HashExtents(xs, v.ReadAt)
	if err != nil {
		return done{}, err
	}
	if !bytes.Equal(sum, j.Sum) {
		return done{}, &redoubt.Error{Op: "compare the last writes of group", Object: string(j.Group), Err: fmt.Errorf("the most recently written data (%d bytes in %d extents) differs between the host and recovery point %s: %w", n, len(xs), p, redoubt.ErrCorrupt),
			Hint: "the group was not failed over and stays on the host; compare the whole disks with redoubt verify before you try again"}
	}
	return done{note: fmt.Sprintf("the most recently written data (%d bytes in %d extents) is the same at both sites", n, len(xs))}, nil
}

// promotion is the effect that makes this node the writer, at the source's last write.
func (sp *steps) promotion(g catalog.Group, j catalog.Job) (done, error) {
	now := sp.o.Now().UnixNano()
	return done{note: fmt.Sprintf("epoch %d starts with %s as the writer", g.Epoch+1, catalog.TargetWriter(sp.o.ID)), do: catalog.Promote{
		Group: g.ID, Kind: catalog.PromotePlanned, Point: redoubt.Position{Epoch: j.Epoch, LSN: j.Head}, NewEpoch: g.Epoch + 1,
		Writer: catalog.TargetWriter(sp.o.ID), KnownHead: j.Head, KnownHeadTime: g.CommittedTime, LastContact: now, Now: now}}, nil
}

// paused is the write downtime: until the source told, by its clock,
// and since then by ours.
func (sp *steps) paused(j catalog.Job) time.Duration {
	for _, d := range j.Steps {
		if d.Step == catalog.StepQuiesce {
			return time.Duration(j.Held) + max(0, sp.o.Now().Sub(time.Unix(0, d.At)))
		}
	}
	return 0
}
