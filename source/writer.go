package source

import (
	"context"
	"errors"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/ship"
)

// retryAfter is the pause after a failure that the sender could not mend itself.
const retryAfter = 2 * time.Second

// writer is the mode in which clients write here and this side ships what they write.
// takeover.go and resync.go have the ways into it; a fence ends it.
type writer struct{ *Group }

func (g *Group) writer() writer { return writer{g} }

// run serves the mode until ctx is done or the role has changed.
func (m writer) run(ctx context.Context) {
	ctx, wg, stop := newTasks(ctx)
	defer stop()
	m.lease.start(ctx, wg)
	m.interference.refresh() // after a crash, a trace from an earlier epoch reveals no outside change
	m.ship(ctx)
}

// ship ships and copies until ctx is done or the group is fenced.
func (m writer) ship(ctx context.Context) {
	m.contact.noteSent(m.journal.Head().LSN) // of a history that the other side wrote, too
	if h := m.authority.held(); !h.none() {
		m.runHeld(ctx)
		return
	}
	ctx, wg, stop := newTasks(ctx)
	defer stop()
	stopCopy := m.runCopies(ctx)
	defer stopCopy()
	failovers := &planned{stopper: m.stopper, handleNewerEpoch: m.handleNewerEpoch, verify: m.verify}
	wg.Go(func() { failovers.run(ctx) })
	m.kind.keepRoom(ctx, wg)
	m.bookmarks.start(ctx, wg)
	for ctx.Err() == nil {
		s := ship.NewSender(ship.SenderOptions{
			Journal: m.journal, Cursor: cursorName, Keep: keepName, Current: &replicatedDisks{verifier: m.verify, ctx: ctx}, Recent: m.disks, Hello: m.contact.hello,
			Dial: m.host.Dial, Addrs: m.host.targets,
			OnWelcome: m.onWelcome, OnNotice: m.stopper.noteNews, OnSend: m.contact.noteSent, OnAck: m.contact.acked.Ring, RateLimit: m.settings().ShipRate, Logger: m.log, Complaints: m.host.complaints, Now: m.host.Now,
			Pacer: m.contact.limit, Delays: m.delays, BeforeCopy: m.copy.deferred, Way: m.contact.way(),
			BeforeGapEnds: m.verify.endCatchUp, OnTroubles: m.verify.noteTroubles,
		})
		m.contact.setSender(s)
		stream, end := context.WithCancel(ctx)
		m.roster.endStream.Store(&end)
		err := m.growth.runSender(stream, s)
		again := stream.Err() != nil
		end()
		m.contact.setSender(nil)
		var fenced *ship.FencedError
		var lost *ship.LostError
		switch {
		case ctx.Err() != nil:
			return
		case errors.As(err, &lost):
			stopCopy()
			m.awaitResync(ctx, lost.Welcome)
			return // a mode begins again
		case errors.As(err, &fenced) && fenced.Welcome.Epoch > m.authority.Role().Epoch:
			if m.handleNewerEpoch(fenced.Welcome) {
				return
			}
		case again:
			continue
		default:
			m.complain("replication stopped; will retry", "err", err, "hint", redoubt.Hint(err))
		}
		_ = uptime.Sleep(ctx, retryAfter)
	}
}

// runCopies begins to announce what the secondary lacks: of the disks, of those
// that join or leave, and of what the journal gave up. stop ends that and waits
// for its end, so that nothing is announced while the journal is begun again,
// and no copier takes the cursor that moves with it for an acknowledgement.
func (m writer) runCopies(ctx context.Context) (stop func()) {
	ctx, wg, stop := newTasks(ctx)
	wg.Go(func() {
		for ; ctx.Err() == nil; _ = uptime.Sleep(ctx, retryAfter) {
			err := m.copy.run(ctx)
			if err == nil {
				m.verify.wake.Ring()
				return
			}
			if ctx.Err() == nil {
				m.complain("copying the disks to the secondary site stopped; will retry", "err", err, "hint", redoubt.Hint(err))
			}
		}
	})
	m.kind.replicate(ctx, wg)
	wg.Go(func() { m.roster.run(ctx) })
	return stop
}

// onWelcome takes what the secondary says before a stream begins.
func (m writer) onWelcome(w ship.Welcome) {
	m.contact.keepWelcome(w)
	m.contact.noteTaken(&w)
	if w.Refused() {
		return
	}
	m.verify.news.Ring() // the secondary may have been restored
	if w.Hold != nil && w.Epoch == m.authority.Role().Epoch {
		m.adoptHold(w.Hold)
	}
	if w.Epoch == m.authority.Role().Epoch {
		if c := m.secondary(); c != nil && w.Accepted && w.Committed.LSN < c.Acked() { // it has been restored
			if err := m.verify.owe(); err != nil {
				m.log.Warn("cannot schedule a verification", "err", err)
			}
		}
		if w.Accepted {
			m.expireWaiver()
		}
		m.roster.learn(w)
		if err := m.growth.declare(w); err != nil {
			m.log.Warn("cannot send a disk's new size to the secondary site; will retry at the next connection", "err", err)
		}
	}
	if w.Job != nil || w.Second != nil { // only asking shows that a second host has gone
		m.stopper.noteNews()
	}
	if w.Job == nil && w.Jobs { // one may have ended while this host was away
		m.tenant().Stay()
	}
}
