package export

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/disk/diskcopy"
	"github.com/redoubt-dr/redoubt/ship"
)

// reverseKey is where the instance's journal has a Resync whose copy records are announced gradually.
// After a restart, it goes on as a comparison.
const reverseKey = "reverse"

const (
	// compareAhead bounds the bytes that are announced and not at the old primary.
	compareAhead = 32 << 20
	// announcedPart: a copy of more than this part of the journal is announced gradually. The
	// journal would otherwise have to keep all that clients write until the copy has ended.
	announcedPart = 16
	compareDial   = 10 * time.Second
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
	stored := *resync
	stored.Hashed, stored.Dirty = true, nil
	b, err := json.Marshal(stored)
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

// copying reports whether the Resync has copy records that are not announced yet. The caller holds r.mu.
func (r *reverse) copying() bool { return r.resync != nil && r.resync.Baseline == 0 }

// queueOptions describe a queue of copy records for the old primary. It tells onSend how many bytes it adds.
func (r *reverse) queueOptions(onSend func(bytes uint64)) diskcopy.Options {
	return diskcopy.Options{
		Append: r.p.disks.AppendControl, Acked: r.cursor.Acked, OnSend: onSend,
		Limit:    func() uint64 { return compareAhead - diskcopy.RecordSize },
		AwaitAck: func(ctx context.Context) { _ = uptime.Sleep(ctx, poll) },
	}
}

// copyAll announces the copy records of a Resync, and then the baseline, from which on the old primary
// is whole. It retries until that is done, or ctx ends with the stream or another Resync.
func (r *reverse) copyAll(ctx context.Context, plan Resync) {
	update := func(change func() error) error {
		r.mu.Lock()
		defer r.mu.Unlock()
		if ctx.Err() != nil {
			return ctx.Err()
		}
		return change()
	}
	o := r.queueOptions(func(bytes uint64) {
		if plan.Hashed {
			_ = update(func() error { r.resync.Bytes += bytes; return nil }) // Send notices the end of ctx.
		}
	})
	o.OnProgress = func(p diskcopy.Progress, _ bool) error { return update(func() error { r.progress = p; return nil }) }
	q := diskcopy.NewQueue(o, diskcopy.Progress{})
	for ; ctx.Err() == nil; _ = uptime.Sleep(ctx, senderRetry) {
		err := r.announceRest(ctx, q, &plan)
		if err == nil {
			plan.Baseline, err = q.Baseline()
		}
		if err == nil {
			err = update(func() error {
				done := *r.resync
				done.Baseline, done.Dirty = plan.Baseline, nil
				if err := r.saveResync(&done); err != nil {
					return err
				}
				r.resync = &done
				r.p.log.Info("finished finding the blocks that the host lacks", "differed", done.Bytes)
				return nil
			})
		}
		if err == nil || ctx.Err() != nil {
			return
		}
		r.p.log.Warn("the comparison of the production disks with the host's disks was interrupted; retrying", "err", err, "hint", redoubt.Hint(err))
	}
}

// announceRest sends the listed extents, or continues the comparison over one connection.
func (r *reverse) announceRest(ctx context.Context, q *diskcopy.Queue, plan *Resync) error {
	p := r.p
	if !plan.Hashed {
		for _, d := range p.Disks {
			for some := range slices.Chunk(plan.Dirty[d.ID], diskcopy.BatchRecords) {
				if err := q.Send(ctx, d.ID, some...); err != nil {
					return err
				}
			}
		}
		return nil
	}
	client, err := r.connectToCompare(ctx)
	if err != nil {
		return err
	}
	differ := &compare.Differ{Client: client, Group: p.Group, UUID: p.UUID, Disks: p.disks}
	return q.CopyDiffering(ctx, p.CurrentDisks(), differ, func() error { return p.journal.Sync(ctx, p.journal.Head().LSN) })
}
