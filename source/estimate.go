package source

import (
	"context"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
)

const (
	// trialTime is how long a comparison is tried, to measure its speed.
	trialTime = time.Second
	// firstTrial is the least that it covers of each disk.
	firstTrial = 64 << 20
	// trialValid is how long the result is used. The console repeats a dry run every few seconds.
	trialValid = 10 * time.Minute
)

// Estimate is this host's part of the outage of a planned failover.
type Estimate struct {
	Shutdown   time.Duration // of the tenant, in the last planned failover; 0: not measured
	Read, Send uint64        // bytes, after the shutdown
	Transfer   time.Duration // to read and send them
	LinkKnown  bool          // if not, Transfer lacks the time to send
}

// EstimateFailover estimates what a planned failover would cost now. fullRead says that the
// machine's disks would be compared after its shutdown; their speed is then measured in a cut.
func (g *Group) EstimateFailover(ctx context.Context, fullRead bool) (Estimate, error) {
	e, err := g.kind.estimateLastRead(ctx, fullRead)
	last, _ := g.lastShutdown(0)
	link := g.contact.stream()
	e.Shutdown, e.LinkKnown = last.Took, link.LinkRate > 0
	e.Transfer += min(link.LagTime, closeLagMost) // the machine runs until the lag is that small
	if e.LinkKnown {
		e.Transfer += timeFor(e.Send, link.LinkRate)
	}
	return e, err
}

// readCost is the time that it takes to read so many bytes of a machine's disks.
type readCost struct {
	bytes uint64
	took  time.Duration
	at    time.Time // of the measurement
}

// estimateLastRead assumes that the last changes are like those of the newest cut. A planned
// failover opens two cuts: one to read them, and one to stop the writes.
func (c *capturer) estimateLastRead(ctx context.Context, fullRead bool) (Estimate, error) {
	c.mu.Lock()
	opening, changes, all := c.openTime, c.changesCost, c.fullCost
	c.mu.Unlock()
	if idle := time.Since(changes.at) > changes.took+2*c.settings().CaptureEvery; idle {
		changes = readCost{}
	}
	e := Estimate{Read: changes.bytes, Send: changes.bytes, Transfer: 2*opening + changes.took}
	if !fullRead {
		return e, nil
	}
	if time.Since(all.at) > trialValid {
		if c.status().Unscanned > 0 {
			return e, errUnfinished
		}
		err := c.point(ctx, cutSteps{journaled: func(cut capture.Cut) (err error) {
			all, err = c.tryComparison(ctx, cut)
			return err
		}})
		if err != nil {
			return e, err
		}
		c.mu.Lock()
		c.fullCost = all
		c.mu.Unlock()
	}
	e.Read, e.Transfer = e.Read+all.bytes, e.Transfer+all.took
	return e, nil
}

// tryComparison compares the start of each disk's data without a rate limit, and extrapolates to all of it.
func (c *capturer) tryComparison(ctx context.Context, cut capture.Cut) (readCost, error) {
	cost := readCost{at: time.Now()}
	differ, err := c.copy.dialDiffer(ctx)
	if err != nil {
		return cost, err
	}
	defer differ.Client.Close()
	differ.Rate, differ.Pacer, differ.Urgent = 0, nil, true
	if err := differ.Open(); err != nil {
		return cost, err
	}
	disks := c.authority.identity().members()
	for _, d := range disks {
		first, hasData := c.disks.NextData(d.ID, 0)
		if !hasData || !c.owns(d.Name) {
			continue
		}
		// It compares whole parts, each twice as large as the last. Stopping within one would leave out
		// what the Differ has read ahead.
		began, end, share := time.Now(), first.Off-first.Off%compare.ChunkSize, trialTime/time.Duration(len(disks))
		for size := uint64(firstTrial); end < d.Size && 2*time.Since(began) < share; size *= 2 {
			part := d
			part.Size = min(d.Size, end+size)
			if err := differ.Each(ctx, part, end, func([]redoubt.Extent, uint64) error { return nil }); err != nil {
				return cost, err
			}
			end = part.Size
		}
		took, tried := time.Since(began), dataBytes(cut, d, 0, end)
		data := tried + dataBytes(cut, d, end, d.Size)
		cost.bytes += data
		cost.took += time.Duration(float64(took) * float64(data) / float64(max(1, tried)))
	}
	return cost, nil
}

// dataBytes returns how much of a range of a disk is not holes. If the cut must end, the rest counts as data.
func dataBytes(cut capture.Cut, d redoubt.Disk, from, to uint64) (n uint64) {
	for from < to && !isClosed(cut.Yield()) {
		data, more := cut.Disk(d.Name).NextData(from)
		if data = data.Intersect(redoubt.Extent{Off: from, Len: to - from}); !more || data.Empty() {
			return n
		}
		n, from = n+data.Len, data.End()
	}
	return n + to - from
}
