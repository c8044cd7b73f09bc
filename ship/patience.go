package ship

import (
	"errors"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
)

const (
	// slowWait is how long a relay may deliver nothing while it says that it can: a limit may be very low.
	slowWait = time.Hour
	// shunMost bounds for how long a relay that did not deliver is passed over.
	shunMost = 15 * time.Minute
)

// Why a relay that answers is not used.
var (
	errShunned = errors.New("the relay delivered no writes although the secondary site is reachable; it will be tried again later")
	errSecond  = errors.New("another host with the same identity is using the relay")
	errOlder   = errors.New("the secondary site does not accept writes from a relay until all of its nodes have been running together")
)

// patience times relays that do not deliver. Only the time counts in which the secondary would take it.
type patience struct {
	acked    redoubt.LSN
	moved    time.Time // when that rose, or there was no reason to expect it
	answered time.Time // when the secondary was last connected
	vouched  time.Time // when a relay last said that it holds the next entrusted write
	until    time.Time // see WayStatus.WaitsUntil
}

// losePatience passes over a relay that delivers nothing, or gives up what was entrusted to it.
func (y *way) losePatience() error {
	now, st := time.Now(), y.s.Status()
	acked := st.Acked.LSN
	if st.Connected {
		y.answered = now
		y.doubt = y.doubt && acked < y.cur.Acked()
	}
	hindered := !st.Connected || slices.ContainsFunc(st.Troubles, func(t Trouble) bool { return t.Critical })
	waitsForRelay := !hindered && st.LagWrites != 0 && y.mode != direct
	if !waitsForRelay || acked != y.acked || y.moved.IsZero() {
		y.acked, y.moved = acked, now
	}
	y.until = time.Time{}
	awaited := y.o.Custody.lastRelayOnly(acked)
	if awaited != 0 || now.Sub(y.answered) > y.s.o.PeerTimeout { // any relay is better than none
		for _, l := range y.lines {
			l.shunned = time.Time{}
		}
	}
	switch {
	case awaited != 0 && st.Connected:
		if why := y.hopeless(now); why != "" {
			y.s.o.Logger.Warn("no longer waiting for writes held only by a relay; this leaves a gap in the recovery points, and the changed blocks will be sent again", "after", acked, "up_to", awaited, "why", why)
			return y.o.Custody.stopWaiting()
		}
	case y.to != nil:
		i := slices.IndexFunc(y.to.lines, func(l *line) bool { return y.stalls(l, now, 0) })
		if i < 0 {
			break
		}
		l := y.to.lines[i]
		l.penalty = min(max(2*l.penalty, 6*y.s.o.PeerTimeout), shunMost)
		l.shunned, y.moved = now.Add(l.penalty), now
		y.s.o.Logger.Warn("bypassing a relay that is not delivering writes", "relay", l.name, "says", l.holding.Stuck, "full", l.holding.Full, "for", l.penalty)
	}
	return nil
}

// stalls reports whether nothing has come of l for too long, and for at least least.
func (y *way) stalls(l *line, now time.Time, least time.Duration) bool {
	idle := now.Sub(y.moved)
	return idle > max(least, slowWait) || min(idle, now.Sub(l.sound)) > max(least, 4*y.s.o.PeerTimeout)
}

// hopeless says why the next entrusted write will not come; "" if it may.
func (y *way) hopeless(now time.Time) string {
	wait, silent, held := y.o.Policy().Wait, false, false
	for _, name := range y.o.Custody.ledger().Holders {
		i := slices.IndexFunc(y.lines, func(l *line) bool { return l.name == name })
		switch {
		case i < 0 || y.lines[i].depot == nil:
			silent = true
		case !y.lines[i].has(y.acked + 1):
		case y.stalls(y.lines[i], now, wait):
			held = true
		default:
			y.vouched = now
			return ""
		}
	}
	waited := min(now.Sub(y.moved), now.Sub(y.vouched))
	switch {
	case held:
		return "the relay that holds the writes is not delivering them"
	case silent && waited < wait:
		y.until = y.s.o.Now().Add(wait - waited)
	case waited < y.s.o.Heartbeat: // an ack may be on its way
	case silent:
		return "the relay was unreachable for longer than relay_wait"
	default:
		return "no relay holds the unreplicated writes any more"
	}
	return ""
}
