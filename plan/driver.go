package plan

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/cluster/operation"
)

// Options are what a Driver needs. All but Logger, Now, Lease, Look and BeforeStart are required.
type Options struct {
	ID      redoubt.NodeID
	Cluster Cluster
	Site    Site
	Logger  *slog.Logger
	Now     func() time.Time
	// Lease is how long a holder must have been silent before the leader takes
	// its runs over. A holder that reaches no majority for half of it stops what it
	// is doing. Default 10 s.
	Lease time.Duration
	// Look is how often runs are looked at beside every change of the catalog. Default 1 s.
	Look time.Duration
	// BeforeStart is called with the context of Start before a run is recorded. Its error prevents the run.
	BeforeStart func(context.Context, catalog.StartRun) error
}

// Driver carries out the runs that this node holds, and takes over those of
// nodes that are gone. Its methods may be called concurrently.
type Driver struct {
	o    Options
	end  context.CancelFunc
	runs *operation.Driver
}

// Open returns a Driver that goes on with the runs of the catalog.
func Open(o Options) *Driver {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Lease <= 0 {
		o.Lease = 10 * time.Second
	}
	d := &Driver{o: o}
	ctx, end := context.WithCancel(context.Background())
	d.end = end
	d.runs = operation.Open(ctx, operation.Options{ID: o.ID, Cluster: o.Cluster, Logger: o.Logger, Now: o.Now, Look: max(o.Look, 0), Kind: operation.Kind{
		Is:   func(r *catalog.OperationRecord) bool { return r.Plan != "" },
		Heir: func(*catalog.OperationRecord) bool { return o.Cluster.IsLeader() },
		Gone: o.Lease, Majority: true,
		Claim: func(r *catalog.OperationRecord, node redoubt.NodeID, _ time.Time) catalog.Command {
			return catalog.ClaimRun{Plan: r.Plan, Number: r.Number, Node: node, Term: r.Term}
		},
		Work: func(r *catalog.OperationRecord, _ redoubt.NodeID) operation.Work { return d.work(r) },
	}})
	return d
}

// Close stops what this node carries out; another one, or the next process of this
// one, goes on with it.
func (d *Driver) Close() error {
	d.end()
	d.runs.Wait()
	return nil
}

// Start begins a run of a plan, which this node carries out.
func (d *Driver) Start(ctx context.Context, name string, kind catalog.RunKind, direction catalog.RunDirection, point, by string) (catalog.Run, error) {
	for {
		rp, ok := d.o.Cluster.Catalog().RecoveryPlan(name)
		if !ok {
			return catalog.Run{}, &redoubt.Error{Op: "find plan", Object: name, Err: redoubt.ErrNotFound, Hint: "run `redoubt plan list` to list the plans"}
		}
		p, err := Parse(rp.Text, nil)
		if err != nil {
			return catalog.Run{}, &redoubt.Error{Op: "read plan", Object: name, Err: err, Hint: "this version of Redoubt cannot read the stored plan; save it again with `redoubt plan put`"}
		}
		c := catalog.StartRun{Plan: name, Version: rp.Version, Number: rp.Runs + 1, Kind: kind, Direction: direction, Point: point, By: by, Holder: d.o.ID, Now: d.o.Now().UnixNano()}
		for _, s := range p.Steps(kind, direction) {
			c.Steps = append(c.Steps, catalog.NewStep{Key: s.Key, Type: s.Type})
		}
		if d.o.BeforeStart != nil {
			if err := d.o.BeforeStart(ctx, c); err != nil {
				return catalog.Run{}, err
			}
		}
		d.runs.Hold(catalog.RunID(name, c.Number))
		if _, err = d.o.Cluster.Propose(ctx, c); err == nil {
			r, _ := d.o.Cluster.Catalog().Run(name, c.Number)
			return r, nil
		}
		now, _ := d.o.Cluster.Catalog().RecoveryPlan(name)
		if !errors.Is(err, redoubt.ErrExists) || now.Version == rp.Version && now.Runs == rp.Runs {
			return catalog.Run{}, err
		}
	}
}

// Event fills in what the format wants of an event and cuts what is too long.
func Event(c catalog.AdvanceRun) catalog.AdvanceRun {
	c.Step.Type = cmp.Or(c.Step.Type, catalog.TaskScript)
	c.Step.State = cmp.Or(c.Step.State, catalog.TaskPending)
	c.Step.Error, c.Step.Hint = clip(c.Step.Error), clip(c.Step.Hint)
	return c
}

// maxStepText bounds an error and a hint in the catalog, in bytes.
const maxStepText = 1000

func clip(s string) string {
	if len(s) > maxStepText {
		s = redoubt.Clip(s, maxStepText) + "…"
	}
	return s
}
