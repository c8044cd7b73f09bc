package source

import (
	"context"
	"errors"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/disk/trust"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/ship"
)

// enter makes this side the writer of w's epoch: where it left off, or with a new history
// if the group was protected again since. Of an unprotected group there is no other copy
// to agree with: its points may be deleted, and it writes all the same.
func (m writer) enter(w ship.Welcome) error {
	unprotected := w.Hold != nil && w.Hold.State == stateUnprotected
	needsFullCopy := w.Anew > m.authority.Role().Epoch && awaitsCopy(w) // the group was protected again in a later epoch
	if needsFullCopy || unprotected {
		return m.protectAgain(w)
	}
	return m.takeOver(w)
}

// awaitsCopy reports whether a group that was protected again still takes a copy of whatever its
// source holds. It does not after production has written since: this host would then be an old copy.
func awaitsCopy(w ship.Welcome) bool {
	anew, _ := w.Lineage.Find(w.Anew)
	newest, _ := w.Lineage.Find(w.Epoch)
	nothingWritten := newest.At <= anew.At
	copying := w.State == states.Resyncing || w.State == states.InitialSync
	return nothingWritten || copying
}

// takeOver makes this side the writer of w's epoch. The order matters: the
// role is durable before the first client may write.
func (m writer) takeOver(w ship.Welcome) error {
	m.authority.step.Lock()
	defer m.authority.step.Unlock()
	r := m.authority.Role()
	tail := m.journal.Tail()
	if gap, ok := m.journal.Gap(); ok {
		tail = min(tail, gap.From+1) // what was given up is on the disks, and known
	}
	if err := r.takeover(w.Lineage, tail, m.journal.Head().LSN); err != nil {
		return err
	}
	m.replica().swap(nil)
	if err := m.kind.failBack(m.running, w); err != nil {
		return err
	}
	head := m.journal.Head().LSN
	if err := m.flush(head); err != nil {
		return err
	}
	wasReplica := r.Mode == ModeReplica
	if wasReplica {
		if err := m.copy.finish(head); err != nil {
			return err
		}
	}
	r, err := r.after(evTakesOver, cause{epoch: w.Epoch, lineage: w.Lineage})
	if err != nil {
		return err
	}
	if wasReplica {
		// The secondary has everything up to here: it sent it.
		if err := m.secondary().Ack(head); err != nil {
			return err
		}
	} else if err := m.carryBookmarksOver(w.Lineage); err != nil { // Production must not depend on it.
		m.log.Warn("cannot update the list of recent bookmarks; until they are replicated, their names may select older ones", "err", err)
	}
	if err := m.authority.saveRole(r); err != nil {
		return err
	}
	crashpoint.Here("source.writer.role")
	if err := m.journal.SetEpoch(w.Epoch); err != nil {
		return err
	}
	if !wasReplica { // a cancelled failover: the tail goes on, nothing was lost
		if err := m.receipts.keep(nil); err != nil {
			return err
		}
	}
	m.lease.begin()
	m.exports.publishWriter(r)
	m.log.Info("this host is now the group's writer", "epoch", w.Epoch, "head", m.journal.Head())
	return nil
}

// newHistory is the intent to begin again: the group was protected again, or is
// unprotected and its points are deleted, and this side is its writer in the epoch that
// begins after At. It is stored before the first step and removed after the last, so a
// crash in between only means that the steps are repeated. They are done between two
// modes: a copy or a stream that runs beside them would go on in the new epoch.
type newHistory struct {
	Epoch   redoubt.Epoch   `json:"epoch"`
	At      redoubt.LSN     `json:"at"`
	Lineage redoubt.Lineage `json:"lineage"`
	Hold    ship.Hold       `json:"hold"` // what keeps the writes here from then on
}

const historyKey = "anew"

// protectAgain decides that the journal is forgotten, that this side goes on at the
// fork of w's epoch, and that the disks are copied whole; and ends the mode.
func (m writer) protectAgain(w ship.Welcome) error {
	wasReplicating := m.authority.Role().Mode == ModeWriter && m.authority.held().State != stateUnprotected
	if wasReplicating {
		m.verify.checkBeforeStartingOver(m.running)
	}
	m.authority.step.Lock()
	defer m.authority.step.Unlock()
	f, ok := w.Lineage.Find(w.Epoch)
	if !ok || w.Epoch <= m.authority.Role().Epoch {
		return &redoubt.Error{Op: "restart the protection of group", Object: string(m.cfg.Name), Err: redoubt.ErrInvalid, Hint: "the epoch that the secondary site reported is missing from the site's own epoch history, or is not newer than this host's epoch"}
	}
	if w.State != states.Unprotected {
		base := redoubt.Position{Epoch: f.Parent, LSN: f.At}
		err := m.verify.reportOrder(w, base)
		// Nobody orders the copy to a site that has lost its points, and it would end a known difference.
		if last := m.verify.status().Last; f.At == 0 && wasReplicating && differs(last) {
			r := trust.Report{Event: trust.Copied, Copy: trust.Unchecked, After: base, Damage: "the disks differed from the secondary site before that site lost its recovery points"}
			err = errors.Join(err, m.verify.record(r, m.verify.allDisks()...))
		}
		if err != nil {
			return err
		}
	}
	in := newHistory{Epoch: w.Epoch, At: f.At, Lineage: w.Lineage}
	if w.Hold != nil {
		in.Hold = *w.Hold
	} else if err := m.matchForResync(w); err != nil { // the secondary refuses the stream then, and says why
		m.log.Warn("the disks on this host do not match those at the secondary site", "err", err)
	}
	return m.decide(in)
}

// protectUnknown makes this side the writer of a group that the secondary does not
// know, because it was forgotten there or the site is a new one: an operator says so.
func (m writer) protectUnknown() error {
	m.authority.step.Lock()
	defer m.authority.step.Unlock()
	r := m.authority.Role()
	if h := m.authority.held(); r.Mode == ModeWriter && h.none() {
		return nil // it creates the group by itself
	}
	e := max(r.Epoch, r.FencedBy.Current(), m.journal.Epoch()) + 1
	return m.decide(newHistory{Epoch: e, Lineage: redoubt.Lineage{{Epoch: e}}})
}

// decide makes in durable and ends the mode. The caller holds step.
func (m writer) decide(in newHistory) error {
	r := m.authority.Role()
	// Without recovery points, nothing could restore a replaced image, and it cannot overwrite anything.
	r.Replaced = r.Replaced && in.At > 0
	if !r.Whole(m.journal.Head().LSN) {
		return &redoubt.Error{Op: "restart the protection of group", Object: string(m.cfg.Name), Err: redoubt.ErrState, Hint: "the disks on this host may be inconsistent, because an image was replaced or the copy from the secondary site did not finish"}
	}
	if err := m.putState(historyKey, in); err != nil {
		return err
	}
	m.replica().swap(nil)
	m.authority.publish(m.authority.Role())
	return nil
}

// beginDecided does what was decided, if anything was. No mode runs.
func (m writer) beginDecided() error {
	release, err := m.kind.take(m.running)
	if err != nil {
		return err
	}
	defer release()
	m.authority.step.Lock()
	defer m.authority.step.Unlock()
	in, ok, err := loadState[newHistory](m.core, historyKey)
	if err != nil || !ok {
		return err
	}
	return m.beginHistory(in)
}

// beginHistory does the steps; each may have been done before. The caller holds
// step.
func (m writer) beginHistory(in newHistory) error {
	if err := m.kind.endApplying(); err != nil {
		return err
	}
	if m.journal.Epoch() < in.Epoch {
		// From here on the journal keeps for the secondary; the reset moves the
		// cursor to where the epoch begins.
		if err := m.tie(); err != nil {
			return err
		}
		if err := m.disks.Reset(context.Background(), redoubt.Position{Epoch: in.Epoch, LSN: in.At}); err != nil {
			return err
		}
	} else if err := m.tie(); err != nil {
		return err
	}
	m.disks.DropCache()
	// Beneath a history that is kept, a hole must be shipped as zeros.
	if err := m.copy.restart(in.At > 0); err != nil {
		return err
	}
	r, err := m.authority.Role().after(evProtected, cause{epoch: in.Epoch, lineage: in.Lineage})
	if err != nil {
		return err
	}
	if err := m.authority.saveRole(r); err != nil {
		return err
	}
	if err := m.authority.keepHold(hold{Hold: in.Hold}); err != nil {
		return err
	}
	if err := m.journal.PutState(historyKey, nil); err != nil {
		return err
	}
	if err := m.receipts.keep(nil); err != nil {
		return err
	}
	m.exports.publishWriter(r)
	m.log.Info("restarted the group's protection in a new epoch, with this host as the writer", "epoch", in.Epoch, "after", in.At, "hold", in.Hold.State)
	return nil
}
