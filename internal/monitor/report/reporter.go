package report

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/target/thin"
)

// Cluster is what a Reporter needs of a cluster.Node.
type Cluster interface {
	ID() redoubt.NodeID
	Catalog() *catalog.Catalog
	Leader() (cluster.Peer, bool)
	Amend(ctx context.Context, decide func(*catalog.Catalog) ([]catalog.Document, error)) error
}

// Options of a Reporter. All are required.
type Options struct {
	Site     func() string // returns its name
	Cluster  Cluster
	Groups   func() []*adminv1.Group // the status of all groups at this node
	Forecast func(context.Context) (thin.SiteForecast, error)
	Logger   *slog.Logger

	// Addresses returns those of the machines that have address rules. It may be nil.
	Addresses func() ([]*adminv1.MachineAddresses, error)
}

// A Reporter is one node's part in the reports. Its methods may be called concurrently.
type Reporter struct {
	o        Options
	recorder recorder
}

// New returns the Reporter of a node.
func New(o Options) *Reporter { return &Reporter{o: o} }

// Record takes one sample of all groups. Call it every Interval. It never waits for other nodes.
func (r *Reporter) Record(groups []*adminv1.Group) {
	_, hasLeader := r.o.Cluster.Leader()
	r.recorder.record(time.Now(), hasLeader, groups)
}

const (
	roundTimeout = 50 * time.Second
	// lastStoreTimeout is the most by which storing the samples delays a shutdown.
	lastStoreTimeout = time.Second
)

// Run stores the samples and mails the weekly reports until ctx is done. Then it stores the rest.
func (r *Reporter) Run(ctx context.Context) {
	failing := false
	for range uptime.Aligned(ctx, time.Minute) {
		err := r.round(ctx)
		if err != nil && !failing && ctx.Err() == nil {
			r.o.Logger.Warn("cannot update the weekly report; will retry", "err", err, "hint", redoubt.Hint(err))
		}
		failing = err != nil
	}
	if _, ok := r.o.Cluster.Leader(); !ok {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastStoreTimeout)
	defer cancel()
	if err := r.recorder.store(ctx, r.o.Cluster, func(*minute) bool { return true }); err != nil {
		r.o.Logger.Debug("cannot store the last samples for the weekly report", "err", err)
	}
}

func (r *Reporter) round(ctx context.Context) error {
	leader, ok := r.o.Cluster.Leader()
	if !ok {
		return nil // health reports that
	}
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	now, leads := time.Now(), leader.ID == r.o.Cluster.ID()
	err := r.recorder.store(ctx, r.o.Cluster, func(m *minute) bool { return !now.Before(m.due(leads)) })
	if leads {
		err = errors.Join(err, r.mail(ctx, now))
	}
	return err
}
