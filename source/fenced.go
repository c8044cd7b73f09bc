package source

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/ship"
)

// fenced is the mode after another host took over: the disks are read-only, and the
// receipt says what the secondary does not have. The way out is the secondary's: it
// replicates back (replica), or names this host as the writer again.
type fenced struct{ *Group }

func (g *Group) fenced() fenced { return fenced{g} }

// enter turns the disks read-only, for good until a takeover, because the
// lineage of w has a later epoch than this side, and says what the secondary
// does not have.
func (m fenced) enter(w ship.Welcome) error {
	m.authority.step.Lock()
	defer m.authority.step.Unlock()
	r := m.authority.Role()
	if r.Mode != ModeWriter || w.Epoch <= r.Epoch {
		return nil
	}
	// Writes that are accepted from now on are lost, so a slow logout must not delay the fence for long.
	fence := sync.OnceFunc(func() { m.disks.SetReadOnly(redoubt.ErrFenced) })
	defer time.AfterFunc(time.Second, fence).Stop()
	_, resume := m.withdrawShares()
	defer resume()
	fence()
	stop, stopped := m.authority.stopped()
	fork, _ := w.Lineage.PartsFrom(r.Epoch)
	nameless := w.UUID != "" && w.UUID != m.authority.uuid() // the folder of the group was lost
	newJournal := r.Epoch == 1 && m.contact.strangerTo(w)
	r.Unrelated = r.Unrelated || nameless || newJournal
	if nameless || newJournal { // The clients of the host that this one replaces are not on record.
		m.exports.server.ExpectOldClients()
	}
	if nameless {
		if err := m.authority.amend(r); err != nil { // first: afterwards the UUID does not tell
			return err
		}
		if err := m.authority.adoptIdentity(w.UUID); err != nil {
			return err
		}
	}
	if err := m.receipts.keep(nil); err != nil { // one of an earlier failover must not be told for this one
		m.log.Error("cannot remove the loss receipt of an earlier failover", "err", err)
	}
	r, err := r.after(evFenced, cause{lineage: w.Lineage, reason: w.Reason})
	if err != nil {
		return err
	}
	r.Moved = m.movedAway(w)
	if err := m.authority.endHold(); err != nil {
		return err
	}
	// The fence comes first; it does not depend on the receipt.
	if err := m.authority.setRole(r); err != nil {
		return err
	}
	crashpoint.Here("source.fence.durable")
	m.exports.renew(r, func() {})
	m.receipts.ensure()
	level := slog.LevelWarn
	if planned := stopped && fork == stop.Head; planned && !r.Unrelated {
		level = slog.LevelInfo
	}
	m.log.Log(context.Background(), level, "fenced: a newer epoch has started in which this host may not write, so the disks on this host are read-only", "epoch", r.Epoch, "by", w.Lineage.Current(), "writer", w.Writer)
	return nil
}

// movedAway reports whether the group belongs to another host of the cluster now.
func (m fenced) movedAway(w ship.Welcome) bool {
	return m.movesBetweenHosts && w.Source != "" && w.Source != m.host.Name
}

// strangerTo reports whether the secondary has its history from another journal, and
// has taken nothing of this one.
func (c *contact) strangerTo(w ship.Welcome) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	ours := w.Life == c.life.ID || slices.ContainsFunc(c.life.Before, func(p ship.PastLife) bool { return p.ID == w.Life })
	return w.Life != "" && !ours && c.life.Taken == ""
}

// repeat notes that the lineage has gone on since the fence fell: another
// recovery point was chosen, and the receipt is for that one. Or production has only
// changed nodes, and the receipt stays.
func (m fenced) repeat(w ship.Welcome) {
	m.authority.step.Lock()
	defer m.authority.step.Unlock()
	r := m.authority.Role()
	if r.Mode != ModeFenced || w.Lineage.Current() <= r.FencedBy.Current() {
		return
	}
	sameFailover := r.knowsFailover(w.FirstEpoch)
	r, err := r.after(evRepeated, cause{lineage: w.Lineage, reason: w.Reason})
	if r.Moved = m.movedAway(w); err == nil {
		err = m.authority.amend(r)
	}
	if err == nil && !sameFailover {
		err = m.receipts.keep(nil)
	}
	if err != nil {
		m.log.Error("the failover was switched to another recovery point, but the list of lost writes (loss receipt) cannot be updated to match", "err", err)
		return
	}
	m.receipts.ensure()
}
