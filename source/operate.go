package source

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/ship"
)

// Outcome is what came of an operation that was asked for here.
type Outcome struct {
	State string // of the group, as the secondary says; as far as this side knows if it was not reached
	Epoch redoubt.Epoch
	// Told: the secondary has agreed. Otherwise it is told at the next contact.
	Told     bool
	Repeated bool // an earlier command had the same result
}

// askTime bounds the wait for the secondary's answer: what needs none is in
// effect before.
const askTime = 10 * time.Second

// Operate carries out ship.AskPause, AskResume, AskUnprotect or AskProtect. A
// pause is in effect on return, also when the secondary cannot be reached; a
// resumption then waits for the next contact; the others fail with
// redoubt.ErrUnavailable. With alone an unprotection does not wait for the
// secondary either: the journal lets go at once of what was not shipped.
// ErrState: the secondary refuses.
func (g *Group) Operate(ctx context.Context, op, by, reason string, alone bool) (Outcome, error) {
	if len(reason) > ship.MaxReason {
		return Outcome{}, &redoubt.Error{Op: strings.ToLower(op) + " group", Object: string(g.cfg.Name), Err: fmt.Errorf("the reason is longer than %d bytes: %w", ship.MaxReason, redoubt.ErrInvalid)}
	}
	ask := &ship.Ask{Op: op, By: by, Reason: reason}
	before := g.authority.held()
	waits := op == ship.AskPause || op == ship.AskResume || op == ship.AskUnprotect && alone
	if waits && g.authority.Role().Mode == ModeWriter {
		if err := g.writer().begin(ask, alone); err != nil {
			return Outcome{}, err
		}
	}
	if op == ship.AskPause {
		// Wait for an open cut, during which the hypervisor refuses to resize or detach disks.
		release, err := g.kind.take(ctx)
		if err != nil {
			return Outcome{}, err
		}
		release()
	}
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	w, err := g.askFor(ctx, ask)
	switch {
	case op == ship.AskProtect && errors.Is(err, redoubt.ErrNotFound):
		return Outcome{State: g.stateHere(), Epoch: g.authority.Role().Epoch}, g.writer().protectUnknown()
	case err != nil && waits && g.authority.Role().Mode == ModeWriter:
		g.log.Warn("cannot reach the secondary site; the operation is sent at the next contact", "operation", op, "err", err, "hint", redoubt.Hint(err))
		return Outcome{State: g.stateHere(), Epoch: g.authority.Role().Epoch, Repeated: before.Ask != nil && *before.Ask == *ask}, nil
	case err != nil:
		return Outcome{}, err
	case w.Answer == nil:
		return Outcome{}, &redoubt.Error{Op: strings.ToLower(op) + " group", Object: string(g.cfg.Name), Err: redoubt.ErrVersion, Hint: "the secondary site does not support this request: upgrade redoubtd on its nodes first"}
	}
	refused := w.Answer.Err(op, g.cfg.Name)
	g.contact.keepWelcome(w)
	if g.authority.Role().Mode == ModeWriter {
		if _, err := g.writer().heed(w); err != nil && refused == nil {
			return Outcome{}, err
		}
	}
	return Outcome{State: w.State, Epoch: w.Epoch, Told: true, Repeated: w.Answer.Repeated && before.State == g.stateHere()}, refused
}

// begin puts into effect what does not wait for the secondary, and remembers
// that it is to be told.
func (m writer) begin(ask *ship.Ask, alone bool) error {
	if ask.Op == ship.AskUnprotect {
		m.verify.checkBeforeStartingOver(m.running)
	}
	m.authority.step.Lock()
	defer m.authority.step.Unlock()
	h := m.authority.held()
	switch {
	case ask.Op == ship.AskPause && h.State == stateUnprotected:
		return &redoubt.Error{Op: "pause group", Object: string(m.cfg.Name), Err: fmt.Errorf("the group is in state %s: %w", h.State, redoubt.ErrState), Hint: "the group is not being replicated, so there is nothing to pause"}
	case ask.Op == ship.AskPause:
		h.Hold = ship.Hold{State: statePaused, By: ask.By, Since: m.host.Now().UnixNano(), Reason: ask.Reason}
	case ask.Op == ship.AskUnprotect && alone:
		h.Hold = ship.Hold{State: stateUnprotected, By: ask.By, Since: m.host.Now().UnixNano(), Reason: ask.Reason}
	}
	h.Ask = ask
	return m.authority.setHold(h)
}

// askFor asks the secondary for an operation.
func (g *Group) askFor(ctx context.Context, ask *ship.Ask) (ship.Welcome, error) {
	w, err := g.contact.askOf(ctx, ask, nil)
	if err != nil {
		var re *redoubt.Error
		switch fenced := g.authority.Role().Mode != ModeWriter; {
		case !errors.As(err, &re):
		case fenced && (ask.Op == ship.AskUnprotect || ask.Op == ship.AskProtect):
			re.Hint = g.lastCopy() + re.Hint
		case ask.Op == ship.AskUnprotect:
			re.Hint = "to end the protection permanently without the secondary site, run redoubt group unprotect --alone " + string(g.cfg.Name) + "; " + re.Hint
		}
		return w, err
	}
	return w, nil
}

func (g *Group) stateHere() string { return g.authority.held().State }
