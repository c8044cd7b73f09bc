package gc

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/base/waitlock"
	"github.com/redoubt-dr/redoubt/target/pace"
	"github.com/redoubt-dr/redoubt/target/segment"
)

// logSlack is the fraction of the sealed log files that may be dead before their live shards are
// copied to free space. Punching holes is cheaper, and starts at a third of it.
const logSlack = 0.15

// collectBatch is how many shards are forgotten at once.
const collectBatch = 1 << 14

// eraseSlack is logSlack while points are deleted that an operator wants gone.
const eraseSlack = 0.01

// Cluster is what the collector asks of the node's membership in the cluster.
type Cluster interface {
	// Barrier returns when this node's catalog has everything that was committed
	// before the call.
	Barrier(ctx context.Context) error
	Propose(ctx context.Context, cmd catalog.Command) (any, error)
}

// Options of a Collector. All but Guard and Space are required.
type Options struct {
	Self    redoubt.NodeID // this node
	Log     *segment.Log   // its shards
	Catalog *catalog.Catalog
	Cluster Cluster
	Logger  *slog.Logger
	Tick    time.Duration // between two looks at what the catalog has let go
	Pace    *pace.Pacer   // of what is written to give space back

	Guard Guard
	Space Space
}

// Space reports the free bytes of the log's file system.
type Space interface {
	Free() (uint64, error)
}

// A Guard reports whether a shard must stay although it is dead. It is an interface, and not a
// function, because released programs may compare Options.
type Guard interface {
	Keeps(context.Context, segment.ID) bool
}

// Collector gives back the space of shards that the catalog names no more. Methods
// may be called concurrently.
type Collector struct {
	o          Options
	ctx        context.Context
	collecting waitlock.Mutex // one at a time

	discarded, reclaimed atomic.Uint64
	listed               atomic.Int64 // how long the last look through the log took, in nanoseconds
}

// New returns the Collector of a node; what it does ends with ctx.
func New(ctx context.Context, o Options) *Collector { return &Collector{o: o, ctx: ctx} }

// Stats are figures since the Collector was made.
type Stats struct {
	Discarded uint64 // shards that the catalog names no more
	Reclaimed uint64 // bytes of shard log files given back
}

// Stats returns the present figures.
func (c *Collector) Stats() Stats {
	return Stats{Discarded: c.discarded.Load(), Reclaimed: c.reclaimed.Load()}
}

// Loop gives back the space of shards that the catalog names no more, until
// the context of New is over.
func (c *Collector) Loop() {
	if !pace.AfterStart(c.ctx, c.o.Tick) {
		return
	}
	seen := map[redoubt.GroupID]look{}
	var rekeyAt int
	var notBefore time.Time
	wasFull := false
	for n := range uptime.NowAndAligned(c.ctx, c.o.Tick) {
		if !time.Now().Before(notBefore) {
			spare, known := c.spareBytes()
			full := known && spare < 0
			c.round(seen, n == 1 || full && !wasFull)
			wasFull = full
			notBefore = time.Now().Add(listingPause * time.Duration(c.listed.Swap(0)))
		}
		if n >= rekeyAt {
			rekeyAt = n + c.rekey()
		}
	}
}

// listingPause is the time between two looks through the log, in multiples of what one takes.
const listingPause = 20

// The ticks until the next call of rekey, if it found nothing to do, and if it failed.
const rekeyIdle, rekeyRetry = 10, 120

// rekey rewrites one file that is unencrypted or uses an older key, and returns the ticks until the
// next call. It does one file at a time, so that freeing space never waits for long.
func (c *Collector) rekey() (ticks int) {
	c.collecting.Lock()
	defer c.collecting.Unlock()
	found, err := c.o.Log.Rekey(c.ctx, c.throttle)
	switch {
	case found && err == nil:
		return 1
	case err == nil, errors.Is(err, secret.ErrNoKey), c.ctx.Err() != nil: // health reports a missing key
		return rekeyIdle
	}
	c.o.Logger.Warn("cannot encrypt stored shards with the current key; will retry", "err", err, "hint", redoubt.Hint(err))
	return rekeyRetry
}

// look is how far a group's passes were when the log was looked through.
type look struct {
	uuid string
	mark uint64
	jobs uint64 // of compaction
}

// round looks through the log if the catalog has let something go since seen, if
// the cluster waits for this node to delete points, or if force is set.
func (c *Collector) round(seen map[redoubt.GroupID]look, force bool) {
	changed := force || c.erasing()
	for _, g := range c.o.Catalog.Groups() {
		r := c.o.Catalog.Retention(g.ID)
		mark := r.Plans << 32
		if r.Plan != nil {
			mark += 1 + r.Plan.Left()
		}
		if now := (look{g.UUID, mark, c.o.Catalog.Compaction(g.ID).Jobs}); seen[g.ID] != now {
			seen[g.ID], changed = now, true
		}
	}
	if !changed || c.o.Log.Err() != nil { // it begins anew with the next log
		return
	}
	err := c.Collect(c.ctx)
	if err == nil {
		err = c.reportErased(c.ctx)
	}
	if err != nil && c.ctx.Err() == nil {
		c.o.Logger.Warn("cannot delete shards that are no longer needed; will retry", "err", err, "hint", redoubt.Hint(err))
		clear(seen)
	}
}

// Collect forgets this node's shards that the catalog names no more, and gives
// back the space of log files with too much of that. It returns an error while there
// is no majority of the nodes: nothing is forgotten on hearsay.
func (c *Collector) Collect(ctx context.Context) error {
	c.collecting.Lock()
	defer c.collecting.Unlock()
	if err := c.o.Cluster.Barrier(ctx); err != nil {
		return err
	}
	var err error
	var easy pace.Easy
	var dead []segment.ID
	var checking time.Duration
	if eerr := c.o.Log.Each(func(i segment.Info) bool {
		if Dead(c.o.Catalog, i.ID) {
			dead = append(dead, i.ID)
		}
		if len(dead) == collectBatch {
			begin := time.Now()
			err = c.discard(ctx, dead)
			dead, checking = dead[:0], checking+time.Since(begin)
		}
		return err == nil && easy.Step(ctx)
	}); eerr != nil {
		return eerr
	}
	if c.listed.Store(int64(easy.Worked() - checking)); err == nil {
		err = c.discard(ctx, dead)
	}
	if err != nil {
		return err
	}
	slack := c.slack()
	for range c.o.Log.Stats().Files { // each at most once: what comes then waits for the next time
		n, err := c.o.Log.Reclaim(ctx, slack, c.throttle)
		if err != nil || n == 0 {
			return err
		}
		c.reclaimed.Add(uint64(n))
	}
	return ctx.Err()
}

// slack returns the part of the log that may be dead. That is never more than half of the space that
// shards can still get. On a full node it is next to nothing, however large the log is: compaction
// has only the log's reserve there, and needs it back after each job.
func (c *Collector) slack() float64 {
	slack := logSlack
	if c.erasing() {
		slack = eraseSlack
	}
	if spare, known := c.spareBytes(); known {
		return min(slack, float64(max(spare/2, int64(c.o.Log.Needed())/32))/float64(max(c.o.Log.Usage().Bytes, 1)))
	}
	return slack
}

// spareBytes returns the free space beyond what the log needs for its next file.
func (c *Collector) spareBytes() (n int64, known bool) {
	if c.o.Space == nil {
		return 0, false
	}
	free, err := c.o.Space.Free()
	return int64(free) - int64(c.o.Log.Needed()), err == nil
}

// discard forgets the shards that are dead. First the list, then the barrier: a
// shard that was there before is named by the catalog behind the barrier, or its
// pass is, or it is dead; and its group is in that catalog, or has lost its name.
func (c *Collector) discard(ctx context.Context, ids []segment.ID) error {
	if len(ids) == 0 {
		return nil
	}
	if err := c.o.Cluster.Barrier(ctx); err != nil {
		return err
	}
	ids = slices.DeleteFunc(ids, func(id segment.ID) bool {
		return !Dead(c.o.Catalog, id) || c.o.Guard != nil && c.o.Guard.Keeps(ctx, id)
	})
	c.discarded.Add(uint64(len(ids)))
	return c.o.Log.Discard(ids...)
}

// throttle waits as long as n bytes may take on top of ingest. A full node does not wait: the pace
// falls while replication lags, and there it lags until space has been freed.
func (c *Collector) throttle(n int64) {
	if spare, known := c.spareBytes(); !known || spare >= 0 {
		_ = c.o.Pace.Wait(c.ctx, n) // its error is the end of c
	}
}
