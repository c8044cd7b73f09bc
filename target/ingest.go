package target

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/ship"
)

// How a delta becomes a segment
//
// A delta is a batch of consecutive writes. The owner of a group takes each one through four steps:
//
//  1. stream.Append checks that the delta follows the one before it, and gives it the next ordinal.
//  2. A goroutine of its own (stream.storeItem) writes its k+m shards to as many nodes (write.go).
//     Then it records in the catalog what the delta contains besides data: points that must be
//     hidden, bookmarks and changes of disks (events.go). Now the delta is ready.
//  3. The committer (commit.go) takes the ready prefix of every stream and commits all of them with
//     one Raft proposal. Meanwhile the next deltas become ready.
//  4. stream.committed acknowledges the deltas to the sender, in order.
//
// Invariants:
//
//   - A delta is acknowledged only after its commit, and committed only after at least k of its
//     shards are durable and its events are in the catalog.
//   - The catalog decides order and ownership: it checks ordinal, LSN, epoch and owner term. Shards
//     that a deposed owner has written are never read, because no manifest names their checksum.
//     That needs ship.Delta.Salted.
//   - A stream has at most one proposal in flight. Its deltas are not failed before that proposal
//     returns, since it may still commit them.
//   - A group has one stream. A new one waits for the old one's proposal, passes a barrier, and
//     starts after what the catalog has then.
//   - Any error ends the stream. The sender reconnects and learns what was committed.
//   - Uncommitted deltas take at most Options.PendingBytes over all groups. A delta's buffer is
//     reused only after it was acknowledged or failed and no put reads it any more.

// ingest holds what all streams share.
type ingest struct {
	*localNode
	tasks      *tasks
	streams    *streamTable
	writer     *shardWriter
	contacts   *contactTable
	hosts      *hostGuard
	space      *spaceGuard
	sharesLink func(host string) bool
	written    func(id redoubt.GroupID, bytes uint64) // is told the size of each committed delta's data
	maxPending int64

	pending  *semaphore.Weighted // bytes of uncommitted deltas
	wake     bell.Bell           // wakes the committer
	disputed sync.Map            // by group: the stored ship.Fingerprint that a delivery has contradicted
	bytesIn  atomic.Uint64
}

// openStream replaces the group's stream. The old one may have a proposal in flight, whose outcome
// decides where the new one starts. The caller holds the group's Hello lock.
func (in *ingest) openStream(ctx context.Context, id redoubt.GroupID, h *ship.Hello) (*stream, catalog.Group, error) {
	if old := in.streams.get(id); old != nil {
		old.stop(old.storeError(redoubt.ErrClosed, "a new connection from the sender has replaced this one"))
		if err := in.node.Barrier(ctx); err != nil {
			return nil, catalog.Group{}, err
		}
	}
	g, err := in.group(id)
	if err == nil && h.Epoch == g.Epoch && h.Cuts != in.catalog.OnlyCuts(id, g.Epoch) {
		err = in.setCuts(ctx, h)
	}
	if err != nil {
		return nil, g, err
	}
	st := newStream(in, &g, in.catalog.SegmentCount(id, g.Epoch), h.Tail)
	if st.record, err = in.history.LastFingerprint(ctx, &g, g.Committed); err != nil { // a lost segment must not stop protection
		in.logger.Warn("cannot read the last stored write; replication continues without using that write to check that the sender and the secondary site have the same history", "group", id, "err", err)
	}
	st.names = diskNames(h)
	st.unattended = h.Warrant != nil
	st.relayed = h.Relayed || st.unattended
	if h.Life != nil && !st.unattended {
		st.life = h.Life.ID
		if in.catalog.Lives(id).Life != st.life {
			st.unrecorded = h
		}
	}
	if skew := time.Duration(in.contacts.get(id).Skew); st.relayed && skew > skewSlack { // deltas may come before a heartbeat
		st.ahead = skew
	}
	if !in.streams.add(st) {
		st.cancel()
		return nil, g, &redoubt.Error{Op: "open the replication stream of group", Object: string(id), Err: redoubt.ErrClosed}
	}
	return st, g, nil
}

// setCuts records the sender's capture mode before any of its writes are stored.
func (in *ingest) setCuts(ctx context.Context, h *ship.Hello) error {
	return in.propose(ctx, catalog.SetCuts{Group: h.Group, Epoch: h.Epoch, Only: h.Cuts})
}
