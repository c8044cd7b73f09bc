package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// relayShelves have the relays, and the ways of groups through them.
type relayShelves struct {
	states  shelf[*adminv1.Relay]
	figures shelf[*adminv1.Relay] // left out while a relay is silent
	spools  shelf[uint64]
	ways    shelf[*adminv1.Way]
	legs    shelf[*adminv1.Leg]
}

func newRelayShelves() *relayShelves {
	type relay = *adminv1.Relay
	states := shelf[relay]{prefix: "redoubt_relay_", labels: []string{"relay"}}
	s := states
	states.gauge("alive", "1 while the relay reports.", func(r relay) (float64, bool) { return truth(!r.Silent) })
	states.gauge("health", "0 if all is well, 1 for a warning, 2 if it is critical.", func(r relay) (float64, bool) { return levels()[r.GetHealth().GetLevel()], true })

	s.gauge("room_bytes", "Room for spools.", func(r relay) (float64, bool) { return known(r.RoomBytes) })
	s.gauge("used_bytes", "Room in use.", func(r relay) (float64, bool) { return known(r.UsedBytes) })
	s.gauge("room_lasts_seconds", "Time until it is full, at the present growth.", func(r relay) (float64, bool) { return float64(r.GetLastsSeconds()), r.LastsSeconds != nil })
	s.gauge("full", "1 while a group waits for room.", func(r relay) (float64, bool) { return truth(r.Full) })
	s.gauge("lost_state", "1 for a day after it has lost spools.", func(r relay) (float64, bool) { return truth(r.Lost != "") })
	s.gauge("connected", "1 while it reaches the secondary site.", func(r relay) (float64, bool) { return truth(r.GetLink().GetConnected()) })
	s.gauge("lag_seconds", "Age of the oldest write that it has to deliver.", func(r relay) (float64, bool) { return float64(r.GetLink().GetLagSeconds()), true })
	s.gauge("limit_bytes_per_second", "Limit in force.", func(r relay) (float64, bool) { return float64(r.LimitBytesPerSecond), r.LimitBytesPerSecond > 0 })
	s.counter("offered_bytes_total", "Bytes forwarded, as the hosts had encoded them.", relay.GetOfferedBytes)
	s.counter("shared_bytes_total", "Bytes of blocks that were sent as references.", relay.GetSharedBytes)
	s.counter("sent_bytes_total", "Bytes sent over the link.", relay.GetSentBytes)

	spools := shelf[uint64]{prefix: "redoubt_spool_", labels: []string{"host", "group"}}
	spools.gauge("undelivered_bytes", "Bytes of a group that this relay holds and the secondary lacks.", known)
	return &relayShelves{states: states, figures: s, spools: spools, ways: wayShelf(), legs: legShelf()}
}

func wayShelf() shelf[*adminv1.Way] {
	type way = *adminv1.Way
	s := shelf[way]{prefix: "redoubt_way_", labels: []string{"group", "role"}}
	s.gauge("relays", "Relays that take the group's writes.", func(w way) (n float64, _ bool) {
		for _, u := range w.Relays {
			if u.InUse {
				n++
			}
		}
		return n, true
	})
	s.gauge("entrusted_writes", "Writes whose recovery points would be lost with the relays.", func(w way) (float64, bool) { return known(w.Entrusted.GetWrites()) })
	s.gauge("entrusted_bytes", "Bytes of these writes, about.", func(w way) (float64, bool) { return known(w.Entrusted.GetBytes()) })
	return s
}

func legShelf() shelf[*adminv1.Leg] {
	type leg = *adminv1.Leg
	s := shelf[leg]{prefix: "redoubt_leg_", labels: []string{"group", "role", "leg"}}
	s.gauge("connected", "1 while writes can pass.", func(l leg) (float64, bool) { return truth(l.Connected) })
	s.gauge("lag_seconds", "Age of the oldest write that waits for this leg.", func(l leg) (float64, bool) { return float64(l.GetLagSeconds()), l.LagSeconds != nil })
	s.gauge("bytes_per_second", "Present rate.", func(l leg) (float64, bool) { return float64(l.GetBytesPerSecond()), l.BytesPerSecond != nil })
	return s
}

func (s *relayShelves) describe(ch chan<- *prometheus.Desc) {
	s.states.describe(ch)
	s.figures.describe(ch)
	s.spools.describe(ch)
	s.ways.describe(ch)
	s.legs.describe(ch)
}

func (s *relayShelves) collect(ch chan<- prometheus.Metric, st *adminv1.GetStatusResponse) {
	held := map[[2]string]uint64{} // of all epochs of a group
	for _, r := range st.GetRelays() {
		s.states.collect(ch, r, r.Name)
		if !r.Silent {
			s.figures.collect(ch, r, r.Name)
		}
		if r.Heard == nil {
			for _, spool := range r.Spools {
				held[[2]string{spool.Host, spool.Group}] += spool.Bytes
			}
		}
	}
	for of, bytes := range held {
		s.spools.collect(ch, bytes, of[:]...)
	}
	for _, g := range st.GetGroups() {
		legs := g.GetWay().GetLegs()
		if len(legs) > 0 {
			s.ways.collect(ch, g.Way, g.Id, g.Role)
			s.legs.collect(ch, legs[len(legs)-1], g.Id, g.Role, "link")
		}
		if len(legs) > 1 {
			s.legs.collect(ch, legs[0], g.Id, g.Role, "relay")
		}
	}
}
