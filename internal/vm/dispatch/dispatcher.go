// Package dispatch has the machines of failovers run. The master target that has an export
// chooses a runner, records that in the catalog, gives the order until it is carried out,
// and serves the disks to that runner alone. docs/guides/runners.md is the manual.
package dispatch

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/base/complaint"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/runner"
	"github.com/redoubt-dr/redoubt/target"
	"github.com/redoubt-dr/redoubt/target/export"
)

const (
	fastPoll      = 500 * time.Millisecond // for a state that is about to change
	slowPoll      = 3 * time.Second        // for a steady state
	runnerTimeout = 5 * time.Minute        // for a call to a runner that is connected
	sweepTime     = time.Minute
)

// Options are what a Dispatcher needs; all are required.
type Options struct {
	Node        *cluster.Node
	Store       *target.Store
	Keys        secret.GroupKeys // encrypt the kept screenshots; may be nil
	Credentials *pki.Credentials
	Runners     *rpc.Pool
	Advertise   string
	Boot        string        // changes when this host starts
	Shutdown    time.Duration // that a guest has for a failback
	Logger      *slog.Logger
	Now         func() time.Time
}

// Dispatcher is one master target's. Its methods may be called concurrently.
type Dispatcher struct {
	o          Options
	catalog    *catalog.Catalog
	exports    *export.Manager
	complaints complaint.Causes
	tended     sync.Map // *tender, by *export.Instance
	opened     bell.Bell
	redefining sync.Mutex
	tunnels    sync.Map        // *tunnel
	life       context.Context // ends when Run returns
	stop       context.CancelFunc

	mu         sync.Mutex
	revision   uint64
	placements []*Placement
}

// New returns a Dispatcher that is good as export.Options.Machines. All else needs Attach.
func New(o Options) *Dispatcher {
	life, stop := context.WithCancel(context.Background())
	return &Dispatcher{o: o, catalog: o.Node.Catalog(), opened: bell.New(), life: life, stop: stop}
}

// Attach gives it this node's exports.
func (d *Dispatcher) Attach(exports *export.Manager) { d.exports = exports }

// Serve has s answer runners.
func (d *Dispatcher) Serve(s *rpc.Server) {
	rpc.HandleJSON(s, runner.MethodHello, d.hello)
	rpc.HandleJSON(s, runner.MethodMember, func(ctx context.Context, _ pki.Identity, name string) (any, error) {
		return nil, d.o.Node.Belongs(ctx, name)
	})
}

// Run works until ctx is done. Machines run on without it.
func (d *Dispatcher) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	defer d.stop()
	wg.Go(func() { d.survey(ctx) })
	wg.Go(func() {
		for uptime.Sleep(ctx, sweepTime) == nil {
			d.complain(ctx, "", d.sweep(ctx))
		}
	})
	for ticks := uptime.AlignedTicks(ctx, fastPoll); d.opened.Wait(ctx, ticks); {
		for _, p := range d.placed() {
			if in := d.instance(p); in != nil {
				t := &tender{Dispatcher: d, in: in, heard: d.o.Now()}
				if _, tended := d.tended.LoadOrStore(in, t); !tended {
					wg.Go(func() { t.tend(ctx) })
				}
			}
		}
	}
}

// Opened makes Run look at the exports at once, because after a move a guest is waiting for its disks.
func (d *Dispatcher) Opened() { d.opened.Ring() }

// Detach runs work in the background with the values of ctx, and cancels it only when the
// Dispatcher stops. The channel receives its result.
func (d *Dispatcher) Detach(ctx context.Context, work func(context.Context) error) <-chan error {
	done := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
		defer cancel()
		defer context.AfterFunc(d.life, cancel)()
		done <- work(ctx)
	}()
	return done
}

// sweep deletes the documents of exports and groups that are gone.
func (d *Dispatcher) sweep(ctx context.Context) error {
	stale := func(c *catalog.Catalog) (docs []catalog.Document) {
		for _, doc := range slices.Concat(c.Documents(placements.Kind), c.Documents(verdicts.Kind), c.Documents(screenshots.Kind), c.Documents(arrivals.Kind),
			c.Documents(homeAddresses.Kind), c.Documents(lastAddresses.Kind)) {
			uuid, _, _ := strings.Cut(doc.Name, "/")
			if !slices.ContainsFunc(c.Groups(), func(g catalog.Group) bool { return g.UUID == uuid }) ||
				slices.ContainsFunc(d.placed(), func(p *Placement) bool { return p.name() == doc.Name && d.over(p) }) {
				doc.Body = nil
				docs = append(docs, doc)
			}
		}
		return docs
	}
	if len(stale(d.catalog)) == 0 {
		return nil
	}
	return d.o.Node.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) { return stale(c), nil })
}

func (d *Dispatcher) complain(ctx context.Context, id redoubt.GroupID, err error) {
	if err != nil && ctx.Err() == nil {
		d.complaints.Warn(d.o.Logger, d.o.Now(), string(id)+err.Error(), "cannot manage a VM on its runner", "group", string(id), "err", err, "hint", redoubt.Hint(err))
	}
}

// IsMachine reports whether these are the disks of a machine.
func IsMachine(disks []redoubt.Disk) bool { return slices.ContainsFunc(disks, holdsDefinition) }

func holdsDefinition(d redoubt.Disk) bool { return d.Name == vm.DefinitionDisk }

// machine returns a group that is or was a machine, as it is now.
func (d *Dispatcher) machine(ctx context.Context, id redoubt.GroupID) (catalog.Group, error) {
	err := d.o.Node.Barrier(ctx)
	g, ok := d.catalog.Group(id)
	switch {
	case err != nil:
	case !ok:
		err = &redoubt.Error{Op: "find group", Object: string(id), Err: redoubt.ErrNotFound, Hint: "run `redoubt group list` to see the groups"}
	case !IsMachine(d.catalog.DisksEver(id)):
		err = refuse("find the VM of group", id, redoubt.ErrState, "to protect a VM, run redoubt vm protect on its host", "the group contains only disks, not a VM")
	}
	return g, err
}
