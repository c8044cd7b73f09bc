package source

import (
	"context"
	"errors"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/ship"
)

// resyncState is a resynchronisation by hashes, as part of the copier's state:
// Epoch begins at Base, and the disks here hold something else.
type resyncState struct {
	Epoch   redoubt.Epoch    `json:"epoch"`
	Base    redoubt.Position `json:"base"`
	Lineage redoubt.Lineage  `json:"lineage"`
}

// awaitsResync reports whether w lets this host write on, but only in its present epoch. In a new
// epoch, the secondary could no longer tell that the journal does not continue its history.
func (a *authority) awaitsResync(w ship.Welcome) bool {
	return w.Lost != "" && w.Writer == states.HostWriter(a.host.Name) && a.held().State != stateUnprotected
}

// awaitResync asks the secondary, again and again, whether the operator has
// begun the resynchronisation that it needs, and begins it then. Until then
// writes go on, and nothing of the journal is worth keeping.
func (m writer) awaitResync(ctx context.Context, w ship.Welcome) {
	if m.cfg.Server { // this follows every reboot, and the tenant orders the resynchronisation
		m.tenant().Changed()
	} else if w.Lost != "" && !w.Seeding {
		m.log.Error("replication has stopped: the secondary site requires a resynchronisation", "why", w.Lost, "hint", "at the secondary site, run redoubt resync "+string(m.cfg.Name))
	}
	for err := error(nil); ctx.Err() == nil; w, err = m.contact.ask(ctx) {
		switch {
		case errors.Is(err, redoubt.ErrNotFound): // the secondary was reinstalled; the next sender creates the group
			return
		case err != nil:
		case m.resyncHere(&w):
			m.contact.keepWelcome(w)
			if err := m.resynchronise(ctx, w); err == nil {
				return
			} else {
				m.complain("cannot start the resynchronisation", "err", err, "hint", redoubt.Hint(err))
			}
		default:
			if m.contact.keepWelcome(w); w.Lost == "" {
				return
			}
			if err := m.forgetRecords(); err != nil {
				m.complain("cannot free the journal records that will not be replicated", "err", err)
			}
		}
		_ = uptime.Sleep(ctx, m.cfg.PollInterval)
	}
}

// forgetRecords lets the journal go: it will not be shipped.
func (m writer) forgetRecords() error {
	if err := m.journal.RemoveCursor(keepName); err != nil && !errors.Is(err, redoubt.ErrNotFound) {
		return err
	}
	c := m.secondary()
	if c == nil {
		return nil
	}
	if _, noted := m.abandonedAfter(); !noted {
		if err := m.putState(abandonedKey, redoubt.Position{Epoch: m.journal.Epoch(), LSN: c.Acked()}); err != nil {
			return err
		}
	}
	return c.Ack(m.journal.Head().LSN)
}

const abandonedKey = "abandoned"

// abandonedAfter returns where the secondary's cursor was before forgetRecords first moved it in this epoch.
func (c *core) abandonedAfter() (l redoubt.LSN, abandoned bool) {
	at, _, err := loadState[redoubt.Position](c, abandonedKey)
	if err != nil {
		return 0, true
	}
	return at.LSN, at.Epoch == c.journal.Epoch()
}

// lastConfirmed is shipped, without the records that forgetRecords has skipped.
func (c *core) lastConfirmed() redoubt.LSN {
	if l, abandoned := c.abandonedAfter(); abandoned {
		return l
	}
	return c.shipped()
}

// resynchronise makes this host the writer of w's epoch, whose disks are to be
// compared. Nothing of the journal is needed: whatever is on the disks is
// compared. A crash before the journal's reset leaves everything to be done
// again; one after it is mended by finishResync.
func (m writer) resynchronise(ctx context.Context, w ship.Welcome) error {
	defer m.verify.suspend()()
	if err := errors.Join(m.verify.checkDropped(ctx), m.verify.reportOrder(w, w.Compare)); err != nil {
		return err
	}
	release, err := m.kind.take(ctx)
	if err != nil {
		return err
	}
	defer release()
	m.authority.step.Lock()
	defer m.authority.step.Unlock()
	if w.Lineage.Validate() != nil || !beginsAt(w.Lineage, w.Epoch, w.Compare) {
		return &redoubt.Error{Op: "resynchronise", Object: string(m.cfg.Name), Err: fmt.Errorf("the secondary site's epoch history is inconsistent: epoch %d does not begin at position %s, where the disks are to be compared: %w", w.Epoch, w.Compare, redoubt.ErrInvalid)}
	}
	if e := m.authority.Role().Epoch; w.Epoch <= e { // it came later than the answer
		return &redoubt.Error{Op: "resynchronise", Object: string(m.cfg.Name), Err: fmt.Errorf("the secondary site's epoch %d is not later than this host's epoch %d: %w", w.Epoch, e, redoubt.ErrInvalid)}
	}
	if w.UUID != "" && w.UUID != m.authority.uuid() {
		if err := m.authority.adoptIdentity(w.UUID); err != nil {
			return err
		}
	}
	if err := m.matchForResync(w); err != nil {
		return err
	}
	if err := m.verify.beginResync(w.Compare); err != nil {
		return err
	}
	r := resyncState{Epoch: w.Epoch, Base: w.Compare, Lineage: w.Lineage}
	if err := m.copy.restartFrom(r); err != nil {
		return err
	}
	m.replica().swap(nil)
	if err := m.kind.endApplying(); err != nil {
		return err
	}
	if err := m.forgetRecords(); err != nil {
		return err
	}
	if err := m.disks.Reset(ctx, redoubt.Position{Epoch: r.Epoch, LSN: r.Base.LSN}); err != nil {
		return err
	}
	m.disks.DropCache()
	role, err := m.authority.Role().after(evCompared, r.cause())
	if err != nil {
		return err
	}
	if err := m.authority.saveRole(role); err != nil {
		return err
	}
	if err := m.receipts.keep(nil); err != nil {
		return err
	}
	m.exports.publishWriter(role)
	m.log.Warn("resynchronising: finding and sending the blocks that differ from the secondary site", "epoch", r.Epoch, "from", r.Base.String())
	return nil
}

func (r *resyncState) cause() cause { return cause{epoch: r.Epoch, lineage: r.Lineage} }

// finishResync takes the role that a crash behind the journal's reset has kept
// back.
func (g *Group) finishResync() error {
	role := g.authority.Role()
	st, _, err := loadCopyState(g.journal, copyKey)
	journalWasReset := st.Resync != nil && st.Resync.Epoch == g.journal.Epoch()
	if err != nil || !journalWasReset || st.Resync.Epoch <= role.Epoch {
		return err
	}
	if role, err = role.after(evCompared, st.Resync.cause()); err != nil {
		return err
	}
	return g.authority.amend(role)
}
