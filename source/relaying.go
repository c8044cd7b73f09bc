package source

import (
	"cmp"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt/ship"
)

// RelayConfig says how far a group trusts relays. The zero value: only when its journal is full.
type RelayConfig struct {
	Safe   bool          // the journal lets go of what Copies relays hold
	Copies int           // relays that get each delta; 0 is 1
	Wait   time.Duration // for a silent relay that holds entrusted writes
}

// Relaying is a snapshot of a group's way over relays.
type Relaying struct {
	RelayConfig
	ship.WayStatus // while nothing is shipped, the relays have only their names
	Entrusted      ship.Entrusted
	HeldAt         time.Time // time of the oldest write after Held; zero if there is none
}

// takers counts the relays that take the deltas, and have room for them.
func (r *Relaying) takers() (n int) {
	for _, x := range r.Relays {
		if x.InUse && x.Connected && !x.Full {
			n++
		}
	}
	return n
}

// relayed reports whether relays have a part in the group, or had one.
func (c *core) relayed() bool { return c.host.Relays != nil || c.custody.Used() }

// way returns what a sender needs for relays; nil if the group never had any.
func (c *contact) way() *ship.WayOptions {
	if !c.relayed() {
		return nil
	}
	return &ship.WayOptions{Custody: c.custody, Relays: c.host.Relays, Credentials: c.host.Credentials, Life: c.living, Policy: func() ship.WayPolicy {
		r := c.settings().Relay
		return ship.WayPolicy{Copies: max(1, r.Copies), Wait: r.Wait, Rate: c.limit.own(), Urgent: c.limit.lifted()}
	}}
}

// addRelaying completes s with what relays hold.
func (g *Group) addRelaying(s *Status) {
	if !g.relayed() {
		return
	}
	r := &Relaying{RelayConfig: g.settings().Relay, Entrusted: g.custody.Entrusted(s.Acked)}
	r.Copies = max(1, r.Copies)
	switch {
	case g.host.Relays == nil && r.Entrusted.UpTo == 0:
		return
	case s.Sender != nil && s.Sender.Way != nil:
		r.WayStatus = *s.Sender.Way
	case g.host.Relays != nil:
		for _, name := range g.host.Relays.Names() {
			r.Relays = append(r.Relays, ship.RelayStatus{Name: name})
		}
	}
	if r.Safe && r.takers() >= r.Copies { // the journal does not fill; the relay has its own forecast
		s.Lasts = 0
	}
	if r.Entrusted.UpTo != 0 { // the journal cannot tell the time of the oldest
		if s.Sender != nil && s.Sender.InFlight > 0 {
			r.Entrusted.Since = g.host.Now().Add(-s.Sender.LagTime)
		}
		s.AckedAt = r.Entrusted.Since
	}
	r.Held = max(r.Held, s.Acked, r.Entrusted.UpTo)
	if cur := g.secondary(); cur != nil && r.Held < s.Head.LSN {
		r.HeldAt = s.AckedAt
		if ws, err := cur.Read(r.Held+1, 1); err == nil && len(ws) > 0 {
			r.HeldAt = ws[0].When()
		}
	}
	s.Relaying = r
}

// relays returns them as the sender sees them; none unless this side ships.
func (c *contact) relays() []ship.RelayStatus {
	if way := c.stream().Way; way != nil && c.host.Relays != nil {
		return way.Relays
	}
	return nil
}

// deposits reports whether the deltas go to a relay at present.
func (c *contact) deposits() bool {
	return slices.ContainsFunc(c.relays(), func(r ship.RelayStatus) bool { return r.InUse })
}

// heldAtRelay names the limit that holds writes back at a relay, if one does.
func (c *contact) heldAtRelay() (limit string) {
	for _, r := range c.relays() {
		if r.Last > c.shipped() {
			limit = cmp.Or(limit, r.HeldBy)
		}
	}
	return limit
}
