package target

import (
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/complaint"
)

// groupChanged ends the stream if the catalog no longer allows it, and otherwise passes news on to
// the sender. Only Store.followCatalog calls it.
func (st *stream) groupChanged(g *catalog.Group) {
	switch {
	case g.Epoch != st.series.Epoch || g.Writer != st.writer || g.UUID != st.series.UUID:
		err := fmt.Errorf("the group is now in epoch %d, and its writer is %s: %w", g.Epoch, g.Writer, redoubt.ErrFenced)
		if st.in.catalog.HandedOver(g.ID, st.series.Epoch) {
			err = complaint.Expected(err)
		}
		st.fail(st.storeError(err, ""))
	case g.Held():
		st.fail(st.storeError(fmt.Errorf("the group is %s: %w", g.State, redoubt.ErrState), "the host does not replicate its writes until you run redoubt group resume (if the group is paused) or redoubt group protect (if it is unprotected)"))
	case g.Owner != st.in.self || g.OwnerTerm != st.term:
		st.fail(st.storeError(fmt.Errorf("node %s owns the group now: %w", g.Owner, redoubt.ErrUnavailable), ""))
	default:
		st.reportCommitted(g.Committed) // which may be the work of an earlier stream
		st.notifySender(g)
		st.recordSenderLate(g)
	}
}

// notified is what the sender of a stream was last notified of.
type notified struct {
	jobID      uint64
	jobStep    string
	secondHost string // its incarnation
	sharesLink bool
	revision   uint64 // of the catalog's documents when sharesLink was found
}

// notifySender makes the sender ask for a new Welcome if a planned failover has a new order for it,
// if a second host has appeared, or if it has come under a bandwidth limit shared with other hosts.
func (st *stream) notifySender(g *catalog.Group) {
	was, now := st.notified, &st.notified
	now.jobID, now.jobStep = 0, ""
	if o := jobOrder(st.in.catalog, g); o != nil {
		now.jobID, now.jobStep = o.ID, o.Step
	}
	if second := st.in.hosts.Second(g); second != nil {
		now.secondHost = second.Other.Life
	}
	if now.revision = st.in.catalog.DocumentRevision(); now.revision != was.revision {
		now.sharesLink = st.in.sharesLink(g.Source)
	}
	newOrder := now.jobID != was.jobID || now.jobStep != was.jobStep
	newLimit := now.sharesLink && !was.sharesLink
	if newOrder || newLimit || now.secondHost != was.secondHost {
		st.notice.Ring()
	}
}

// Notice is part of ship's contract of a Stream.
func (st *stream) Notice() <-chan struct{} { return st.notice }

// recordSenderLate records the sender of a stream that was accepted during an upgrade, when the
// catalog could not record it.
func (st *stream) recordSenderLate(g *catalog.Group) {
	h := st.unrecorded
	if h == nil || st.in.catalog.Cluster() == "" {
		return
	}
	st.unrecorded = nil
	st.in.tasks.Go(func() {
		if err := st.in.hosts.recordSender(st.ctx, g, h); err != nil {
			st.fail(err) // the next Hello records it
		} else if h.Run != 0 { // the next Welcome allows relays
			st.fail(fmt.Errorf("the secondary site now accepts writes from relays, so the host must reconnect: %w", redoubt.ErrUnavailable))
		}
	})
}
