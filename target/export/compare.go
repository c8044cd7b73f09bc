package export

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/ship"
)

// reverseKey is where the instance's journal has the Resync of a reverse
// replication by hashes: its comparison goes on after a restart.
const reverseKey = "reverse"

// compareAhead bounds the bytes that are announced and not at the old primary.
const compareAhead = 32 << 20

// resyncByHashes begins a resynchronisation whose copy records are announced as
// the comparison finds them.
func (r *reverse) resyncByHashes(w *ship.Welcome) (Resync, error) {
	head := r.p.journal.Head().LSN
	if err := r.cursor.Ack(head); err != nil {
		return Resync{}, err
	}
	resync := Resync{Peer: r.peer, Start: head + 1, OldHead: w.Committed, Journal: w.Journal, Hashed: true}
	return resync, r.saveResync(&resync)
}

func (r *reverse) saveResync(resync *Resync) error {
	b, err := json.Marshal(resync)
	if err != nil {
		return err
	}
	return r.p.journal.PutState(reverseKey, b)
}

// loadResync returns the Resync by hashes whose comparison is not complete, or nil.
func (p *production) loadResync() (*Resync, error) {
	b, ok, err := p.journal.State(reverseKey)
	if err != nil || !ok {
		return nil, err
	}
	resync := new(Resync)
	if err := json.Unmarshal(b, resync); err != nil {
		return nil, &redoubt.Error{Op: "read the reverse replication state of group", Object: string(p.Group), Err: fmt.Errorf("%w: %v", redoubt.ErrCorrupt, err)}
	}
	return resync, nil
}

// comparing reports whether the Resync is one whose comparison is not complete.
// The caller holds r.mu.
func (r *reverse) comparing() bool {
	return r.resync != nil && r.resync.Hashed && r.resync.Baseline == 0
}

// compareOn begins the comparison, if one is due and does not run.
func (r *reverse) compareOn() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.comparing() || r.atIt {
		return
	}
	r.atIt = true
	r.wg.Go(r.compareAll)
}

// compareAll is the comparison of a Resync by hashes.
func (r *reverse) compareAll() {
	c := &comparison{r: r, ctx: r.ctx, finish: r.compared, found: func(n uint64) {
		r.mu.Lock()
		r.resync.Bytes += n
		r.mu.Unlock()
	}}
	_ = c.complete() // it fails only when the stream ends
	r.mu.Lock()
	r.atIt = false
	r.mu.Unlock()
}

// comparison is how far a comparison is.
type comparison struct {
	r    *reverse
	ctx  context.Context
	disk redoubt.DiskID
	next uint64 // everything of disk below it is announced or equal

	found  func(n uint64)                   // so many bytes more are announced
	finish func(baseline redoubt.LSN) error // all are

	ahead []aheadOf
	bytes uint64 // of ahead
}

// aheadOf is a copy record that is not at the old primary.
type aheadOf struct {
	lsn redoubt.LSN
	n   uint64
}

// complete compares until everything is announced, over as many connections
// as it takes, or until the stream ends.
func (c *comparison) complete() error {
	for c.ctx.Err() == nil {
		err := c.run()
		if err == nil || c.ctx.Err() != nil {
			return err
		}
		c.r.p.log.Warn("the comparison of the production disks with the host's disks was interrupted; retrying", "err", err, "hint", redoubt.Hint(err))
		_ = uptime.Sleep(c.r.p.ctx, senderRetry)
	}
	return c.ctx.Err()
}

func (c *comparison) run() error {
	r, p := c.r, c.r.p
	client, err := r.connectToCompare(c.ctx)
	if err != nil {
		return err
	}
	defer client.Close()
	d := compare.Differ{Client: client, Group: p.Group, UUID: p.UUID, Disks: p.disks}
	if err := d.Open(); err != nil {
		return err
	}
	for _, disk := range p.Disks {
		if disk.ID < c.disk {
			continue
		}
		from := uint64(0)
		if disk.ID == c.disk {
			from = c.next
		}
		err := d.Each(c.ctx, disk, from, func(found []redoubt.Extent, upTo uint64) error {
			// Where it is equal nothing is shipped, so what was read must not be lost.
			if err := p.journal.Sync(c.ctx, p.journal.Head().LSN); err != nil {
				return err
			}
			for _, e := range found {
				if err := c.announce(disk.ID, e); err != nil {
					return err
				}
			}
			c.disk, c.next = disk.ID, upTo
			return nil
		})
		if err != nil {
			return err
		}
	}
	ws := []redoubt.Write{{Kind: redoubt.KindBaseline}}
	if err := p.disks.AppendControl(ws); err != nil {
		return err
	}
	return c.finish(ws[0].LSN)
}

const compareDial = 10 * time.Second

// announce puts a range that differs into the stream.
func (c *comparison) announce(d redoubt.DiskID, e redoubt.Extent) error {
	for !e.Empty() {
		if err := c.room(); err != nil {
			return err
		}
		n := min(e.Len, redoubt.MaxWriteData-e.Off%redoubt.MaxWriteData)
		ws := []redoubt.Write{{Disk: d, Kind: redoubt.KindCopy, Extent: redoubt.Extent{Off: e.Off, Len: n}}}
		if err := c.r.p.disks.AppendControl(ws); err != nil {
			return err
		}
		c.ahead, c.bytes = append(c.ahead, aheadOf{ws[0].LSN, n}), c.bytes+n
		e.Off, e.Len = e.Off+n, e.Len-n
		c.found(n)
	}
	return nil
}

// room waits until the old primary is not far behind what is announced.
func (c *comparison) room() error {
	for {
		acked := c.r.cursor.Acked()
		for len(c.ahead) > 0 && c.ahead[0].lsn <= acked {
			c.bytes, c.ahead = c.bytes-c.ahead[0].n, c.ahead[1:]
		}
		if c.bytes < compareAhead {
			return nil
		}
		if err := uptime.Sleep(c.ctx, poll); err != nil {
			return err
		}
	}
}

// compared notes from where on the old primary is whole.
func (r *reverse) compared(baseline redoubt.LSN) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	resync := *r.resync
	resync.Baseline = baseline
	if err := r.saveResync(&resync); err != nil {
		return err
	}
	r.resync = &resync
	r.p.log.Info("finished comparing the production disks with the host's disks", "differed", resync.Bytes)
	return nil
}
