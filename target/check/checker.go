package check

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/hook"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/target"
	"github.com/redoubt-dr/redoubt/target/export"
	"github.com/redoubt-dr/redoubt/timeline"
)

// atOnce is how many checks one node carries out at the same time.
const atOnce = 2

// Options says what a node checks, and with what.
type Options struct {
	Node        *cluster.Node
	Store       *target.Store
	Exports     *export.Manager
	Credentials *pki.Credentials
	Name        string        // this node's
	Dir         string        // scratch folders live here
	Scripts     hook.Dir      // the administrator's; may be empty
	Shipped     hook.Dir      // installed with Redoubt, and used for names that Scripts lacks; may be empty
	Default     hook.Dir      // used in place of Scripts if that is empty; may be empty, and need not exist
	Time        time.Duration // limit of a script
	Schedule    []Scheduled
	// Boot starts the machine of a test failover and waits for the proof. An error is the
	// verdict if it comes with a Boot; else the check could not be carried out.
	Boot   func(context.Context, *export.Instance) (*Boot, error)
	Logger *slog.Logger
	Now    func() time.Time
}

// Scheduled is a check that nobody asks for.
type Scheduled struct {
	Group  redoubt.GroupID
	Script string
	At     timeline.PointSpec
	Every  time.Duration
	NoHash bool
}

// Checker carries out recovery checks on one node. Its methods may be called
// concurrently.
type Checker struct {
	o      Options
	slots  chan struct{}
	ctx    context.Context
	cancel context.CancelFunc
	runs   sync.WaitGroup

	mu     sync.Mutex
	active map[string]bool // ids of the checks under way
}

// Open ends what checks of an earlier life have left open, and begins the schedule.
func Open(o Options) (*Checker, error) {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.Now == nil {
		o.Now = time.Now
	}
	if err := os.MkdirAll(o.Dir, 0o700); err != nil {
		return nil, err
	}
	c := &Checker{o: o, slots: make(chan struct{}, atOnce), active: map[string]bool{}}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	left, err := filepath.Glob(filepath.Join(o.Dir, "*"))
	if err != nil {
		return nil, err
	}
	for _, dir := range left {
		if err := dropScratch(dir); err != nil {
			o.Logger.Error("cannot clean up the scratch directory of an earlier recovery check", "err", err, "hint", redoubt.Hint(err))
		}
	}
	c.runs.Go(c.sweep)
	for _, s := range o.Schedule {
		c.runs.Go(func() { c.follow(s) })
	}
	return c, nil
}

// Close gives up what is under way and waits until it is cleaned up.
func (c *Checker) Close() error {
	c.cancel()
	c.runs.Wait()
	return nil
}

// sweepEvery is how often the node looks for test failovers of checks that
// nobody carries out any more: it opens what an earlier life had open when it
// finds the cluster, not at its start.
const sweepEvery = time.Second

func (c *Checker) sweep() {
	for range uptime.NowAndAligned(c.ctx, sweepEvery) {
		for _, in := range c.o.Exports.Instances() {
			if in.Check == "" || c.isActive(in.Check) {
				continue
			}
			_, _, err := c.o.Exports.Cleanup(in.Group, in.ID)
			c.o.Logger.Warn("a recovery check was interrupted; cleaned up its test failover", "group", string(in.Group), "export", in.ID, "err", err)
		}
	}
}

func (c *Checker) isActive(id string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.active[id]
}

// begin notes a check that is under way; end takes that back.
func (c *Checker) begin(id string) (end func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.active[id] = true
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.active, id)
	}
}

// Missing returns why a check with this script could not start on this node, or nil.
func (c *Checker) Missing(script string) error {
	_, err := c.newRun(Request{Script: script})
	return err
}

// TimeLimit returns how long a check of one point may take.
func (c *Checker) TimeLimit() time.Duration { return c.o.Time }

// Request says what is checked.
type Request struct {
	Group  redoubt.GroupID
	At     timeline.PointSpec
	Script string
	Boot   bool // start the machine in place of a script
	NoHash bool // do not read the disks to compute the root hash
}

// Done is a check that was carried out. Its receipt tells the verdict.
type Done struct {
	Receipt *Receipt
	Signed  []byte
}

// Run checks a point. It returns an error if the check could not be carried
// out; a script that finds the disks bad is no error but a verdict.
func (c *Checker) Run(ctx context.Context, r Request) (*Done, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.ctx, cancel)()
	run, err := c.newRun(r)
	if err != nil {
		return nil, err
	}
	select {
	case c.slots <- struct{}{}:
		defer func() { <-c.slots }()
	default:
		return nil, &redoubt.Error{Op: "check group", Object: string(r.Group), Err: fmt.Errorf("this node is already running %d recovery checks, which is the limit: %w", atOnce, redoubt.ErrUnavailable), Hint: "try again when one of the running checks has finished, or use another node"}
	}
	receipt, err := run.carryOut(ctx)
	if err != nil {
		return nil, err
	}
	receipt.ScriptSHA256 = run.scriptSum
	return c.record(ctx, receipt)
}

// Try is like Run, but waits for its turn, and neither signs nor stores the receipt. judged is false
// if the check ended without a verdict on the content of the disks, for example at its time limit.
func (c *Checker) Try(ctx context.Context, r Request) (_ *Receipt, judged bool, _ error) {
	ctx, cancel := context.WithCancel(context.WithValue(ctx, tryKey{}, true))
	defer cancel()
	defer context.AfterFunc(c.ctx, cancel)()
	run, err := c.newRun(r)
	if err != nil {
		return nil, false, err
	}
	select {
	case c.slots <- struct{}{}:
		defer func() { <-c.slots }()
	case <-ctx.Done():
		return nil, false, ctx.Err()
	}
	receipt, err := run.carryOut(ctx)
	if err != nil {
		return nil, false, err
	}
	readable := receipt.RTOSeconds > 0
	return receipt, readable && !run.undecided, nil
}

func (c *Checker) newRun(r Request) (*run, error) {
	begin := time.Now()
	script, sum, err := c.script(r.Script)
	if r.Boot = c.o.Boot != nil && (r.Boot || r.Script == BootScript && (c.o.Scripts == "" || errors.Is(err, redoubt.ErrNotFound))); r.Boot {
		script, sum, err = hook.Script{Name: BootScript}, "", nil
	}
	return &run{c: c, req: r, script: script, scriptSum: sum, begin: begin}, err
}

// record signs the receipt and attaches it to the point.
func (c *Checker) record(ctx context.Context, r *Receipt) (*Done, error) {
	signed, err := seal(r, c.o.Credentials)
	if err != nil {
		return nil, err
	}
	_, err = c.o.Node.Propose(ctx, catalog.PutCheck{Group: r.Group, Check: catalog.Check{ID: r.ID, Position: r.Point, Time: r.Finished.UnixNano(),
		Script: r.Script, Node: redoubt.NodeID(r.Node), Passed: r.Passed, RTO: int64(r.RTOSeconds * 1e9), Receipt: signed}})
	if err != nil {
		return nil, err
	}
	c.o.Logger.Info("recovery check finished", "group", string(r.Group), "point", r.Point.String(), "script", r.Script, "passed", r.Passed, "rto", r.RTOSeconds, "problem", r.Problem)
	return &Done{Receipt: r, Signed: signed}, nil
}

// Checks returns the checks of a group, the newest first.
func (c *Checker) Checks(ctx context.Context, id redoubt.GroupID) ([]catalog.Check, error) {
	if _, err := c.o.Store.History().CurrentGroup(ctx, id); err != nil {
		return nil, err
	}
	out := append([]catalog.Check{}, c.o.Node.Catalog().Checks(id)...)
	slices.Reverse(out)
	return out, nil
}
