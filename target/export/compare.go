package export

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/disk/diskcopy"
	"github.com/redoubt-dr/redoubt/ship"
)

// reverseKey is where the instance's journal has the Resync of a reverse
// replication by hashes: its comparison goes on after a restart.
const reverseKey = "reverse"

const (
	// compareAhead bounds the bytes that are announced and not at the old primary.
	compareAhead = 32 << 20
	compareDial  = 10 * time.Second
)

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
	if !r.comparing() || r.compareRuns {
		return
	}
	r.compareRuns = true
	r.wg.Go(r.compareAll)
}

// newQueue returns a queue of copy records for the old primary. It tells onSend how many bytes it adds.
func (r *reverse) newQueue(onSend func(bytes uint64)) *diskcopy.Queue {
	return diskcopy.NewQueue(diskcopy.Options{
		Append: r.p.disks.AppendControl, Acked: r.cursor.Acked, OnSend: onSend,
		Limit:    func() uint64 { return compareAhead - diskcopy.RecordSize },
		AwaitAck: func(ctx context.Context) { _ = uptime.Sleep(ctx, poll) },
	}, diskcopy.Progress{})
}

// compareAll is the comparison of a Resync by hashes. It retries until it is complete or the stream ends.
func (r *reverse) compareAll() {
	q := r.newQueue(func(bytes uint64) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.resync.Bytes += bytes
	})
	for ; r.ctx.Err() == nil; _ = uptime.Sleep(r.ctx, senderRetry) {
		err := r.compareRest(q)
		if err == nil || r.ctx.Err() != nil {
			break
		}
		r.p.log.Warn("the comparison of the production disks with the host's disks was interrupted; retrying", "err", err, "hint", redoubt.Hint(err))
	}
	r.mu.Lock()
	r.compareRuns = false
	r.mu.Unlock()
}

// compareRest continues the comparison over one connection. At its end it appends the baseline, from
// which on the old primary is whole, and saves its LSN.
func (r *reverse) compareRest(q *diskcopy.Queue) error {
	p := r.p
	client, err := r.connectToCompare(r.ctx)
	if err != nil {
		return err
	}
	differ := &compare.Differ{Client: client, Group: p.Group, UUID: p.UUID, Disks: p.disks}
	if err := q.CopyDiffering(r.ctx, p.Disks, differ, func() error { return p.journal.Sync(r.ctx, p.journal.Head().LSN) }); err != nil {
		return err
	}
	baseline, err := q.Baseline()
	if err != nil {
		return err
	}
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
