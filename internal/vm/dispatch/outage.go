package dispatch

import (
	"context"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/document"
)

// arrival is when a machine was first seen running after the planned failover or failback that
// began an epoch. The time is that of the node that ran the job.
type arrival struct {
	Epoch redoubt.Epoch `json:"epoch"`
	At    time.Time     `json:"at"`
}

var arrivals = document.Versioned[[]arrival]("machine-arrivals") // by UUID, the oldest first

// NoteArrival ends the outage of the job that began an epoch. Only the first call counts.
func (d *Dispatcher) NoteArrival(ctx context.Context, id redoubt.GroupID, epoch redoubt.Epoch) {
	g, _ := d.catalog.Group(id)
	now := arrival{epoch, d.o.Now()}
	d.complain(ctx, id, amend(ctx, d, arrivals, g.UUID, func(old *[]arrival) *[]arrival {
		if old == nil {
			return &[]arrival{now}
		}
		if slices.ContainsFunc(*old, func(a arrival) bool { return a.Epoch == epoch }) {
			return old
		}
		return new(append((*old)[max(0, len(*old)-catalog.MaxJobs):], now))
	}))
}

func (d *Dispatcher) arrivalsOf(id redoubt.GroupID) []arrival {
	g, _ := d.catalog.Group(id)
	list, _ := arrivals.Value(d.catalog, g.UUID) // the site's health reports a document that cannot be read
	return list
}

// Outage returns the time from a job's request to shut a machine down until the machine started
// at the other site, or 0 if that is not known.
func (d *Dispatcher) Outage(j catalog.Job) time.Duration { return outage(j, d.arrivalsOf(j.Group)) }

// outage never compares the clocks of the two sites: the host has reported its part of j.Held as a duration.
func outage(j catalog.Job, list []arrival) time.Duration {
	if since, ok := untilArrival(j, catalog.StepExport, list); ok && j.Kind == catalog.JobPlanned {
		return time.Duration(j.Held) + since
	}
	since, _ := untilArrival(j, catalog.StepCatchUp, list) // of a failback, which then shuts the machine down
	return since
}

// LastStart returns how long the group's last planned failover took from the host's last recovery
// point until the machine started, or 0 if that is not known.
func (d *Dispatcher) LastStart(id redoubt.GroupID) time.Duration {
	list := d.arrivalsOf(id)
	for _, j := range slices.Backward(d.catalog.Jobs(id)) {
		if since, ok := untilArrival(j, catalog.StepQuiesce, list); ok {
			return since
		}
	}
	return 0
}

// untilArrival returns the time from the end of a step until the arrival that the job caused.
func untilArrival(j catalog.Job, step catalog.JobStep, list []arrival) (_ time.Duration, ok bool) {
	a := slices.IndexFunc(list, func(a arrival) bool { return a.Epoch == j.Epoch+1 })
	s := slices.IndexFunc(j.Steps, func(d catalog.JobDone) bool { return d.Step == step })
	if a < 0 || s < 0 || !j.Promoted() {
		return 0, false
	}
	return max(0, list[a].At.Sub(time.Unix(0, j.Steps[s].At))), true
}
