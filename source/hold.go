package source

import (
	"context"
	"errors"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/ship"
)

// The states of a hold, as the secondary names them.
const (
	statePaused      = "Paused"
	stateUnprotected = "Unprotected"
)

// hold says that this side keeps its writes to itself, and why. The catalog
// decides; but a pause that is asked for here begins here, at once, whether the
// secondary can be reached or not. It is stored in the journal's state.
type hold struct {
	ship.Hold
	// Ask is what the operator here wants and the secondary has not answered yet.
	Ask *ship.Ask `json:"ask,omitempty"`
}

const holdKey = "hold"

func (h *hold) none() bool { return h.State == "" && h.Ask == nil }

// adoptHold takes over what the catalog says. The caller does not hold step.
// An unprotected journal has given up what the secondary would need next: only
// protecting again leads out of that, so until then the secondary is asked to
// let go too. changed says that the mode begins again.
func (m writer) adoptHold(said *ship.Hold) (changed bool) {
	if said != nil && said.State == stateUnprotected && m.authority.held().State != stateUnprotected {
		m.verify.checkBeforeStartingOver(m.running)
	}
	m.authority.step.Lock()
	defer m.authority.step.Unlock()
	now := m.authority.held()
	next := hold{}
	if said != nil {
		next.Hold = *said
	}
	if now.State == stateUnprotected && next.State != stateUnprotected {
		next = now
		next.Ask = &ship.Ask{Op: ship.AskUnprotect, By: now.By, Reason: now.Reason}
		if now.Ask != nil {
			return false
		}
	} else if next.State == now.State && now.Ask == nil {
		return false
	}
	if err := m.authority.setHold(next); err != nil {
		m.log.Error("cannot record on this host that the secondary site has paused, resumed or stopped replication", "err", err)
		return false
	}
	m.log.Info("replication was paused, resumed or stopped", "hold", next.State, "by", next.By, "reason", next.Reason)
	return true
}

// runHeld keeps asking the secondary until something has changed or ctx is done.
func (m writer) runHeld(ctx context.Context) {
	ctx, wg, stop := newTasks(ctx)
	defer stop()
	m.kind.keepRoom(ctx, wg) // a pause may be longer than the journal
	for ctx.Err() == nil {
		sent := m.authority.held().Ask
		w, err := m.contact.askOf(ctx, sent, nil)
		if m.authority.held().Ask != sent {
			continue // the answer is to an earlier request
		}
		if errors.Is(err, redoubt.ErrNotFound) && m.resumeUnknown() {
			return
		}
		if err == nil {
			m.contact.keepWelcome(w)
			if changed, err := m.heed(w); err != nil {
				m.complain("the secondary site refused the operation that was requested on this host", "err", err, "hint", redoubt.Hint(err))
			} else if changed {
				return
			}
			if m.resyncHere(&w) {
				if err = m.resyncFromHold(ctx, w); err == nil {
					return
				}
				m.complain("cannot start the resynchronisation", "err", err, "hint", redoubt.Hint(err))
			}
		}
		_ = uptime.Sleep(ctx, m.cfg.PollInterval)
	}
}

// resyncFromHold begins the resynchronisation that w orders. If the group is unprotected here,
// this host has missed that it was protected again, so that hold ends first.
func (m writer) resyncFromHold(ctx context.Context, w ship.Welcome) error {
	if m.authority.held().State != stateUnprotected {
		return m.resynchronise(ctx, w)
	}
	m.authority.step.Lock()
	defer m.authority.step.Unlock()
	if m.authority.held().Ask != nil || w.Hold != nil && w.Hold.State == stateUnprotected {
		return obstacle("the group's protection is being ended")
	}
	if err := m.tie(); err != nil {
		return err
	}
	return m.authority.setHold(hold{}) // the next mode resynchronises
}

// resumeUnknown ends a pause that the operator wants to end and of which the
// secondary knows nothing: it is a new one, and the writer creates the group there.
func (m writer) resumeUnknown() (changed bool) {
	m.authority.step.Lock()
	defer m.authority.step.Unlock()
	h := m.authority.held()
	if h.Ask == nil || h.Ask.Op != ship.AskResume || h.State == stateUnprotected {
		return false
	}
	if err := m.authority.setHold(hold{}); err != nil {
		m.log.Error("cannot record that replication was resumed", "err", err)
		return false
	}
	return true
}

// heed acts on the answer to a probe of a writer. The error is the secondary's
// refusal of what was asked for. That ends the request, unless the group is already unprotected here.
func (m writer) heed(w ship.Welcome) (changed bool, err error) {
	if h := m.authority.held(); h.Ask != nil && w.Answer != nil {
		err = w.Answer.Err(h.Ask.Op, m.cfg.Name)
		if err != nil && m.mustAskAgain(h, w) {
			return false, err
		}
		m.authority.step.Lock()
		if m.authority.held().Ask == h.Ask { // no other came in between
			h.Ask = nil
			err = errors.Join(err, m.authority.setHold(h))
		}
		m.authority.step.Unlock()
		changed = true
	}
	if w.Epoch > m.authority.Role().Epoch && !m.authority.awaitsResync(w) {
		return m.handleNewerEpoch(w) || changed, err
	}
	if m.authority.held().Ask != nil {
		return changed, err // this answer is older than what is asked for now
	}
	return m.adoptHold(w.Hold) || changed, err
}

// mustAskAgain reports whether the secondary site has yet to follow this host in ending the protection.
func (m writer) mustAskAgain(h hold, w ship.Welcome) bool {
	endedHere := h.State == stateUnprotected && h.Ask.Op == ship.AskUnprotect
	endedThere := w.Hold != nil && w.Hold.State == stateUnprotected
	return endedHere && !endedThere && w.Epoch <= m.authority.Role().Epoch
}
