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
	states.gauge("alive", "1 while the relay sends status reports.", func(r relay) (float64, bool) { return truth(!r.Silent) })
	states.gauge("health", "Health of the relay: 0 normal, 1 warning, 2 critical.", func(r relay) (float64, bool) { return levels()[r.GetHealth().GetLevel()], true })

	s.gauge("room_bytes", "Size limit of the relay's spools.", func(r relay) (float64, bool) { return known(r.RoomBytes) })
	s.gauge("used_bytes", "Spool space in use.", func(r relay) (float64, bool) { return known(r.UsedBytes) })
	s.gauge("room_lasts_seconds", "Estimated time until the relay is full; absent while usage is not growing.", func(r relay) (float64, bool) { return float64(r.GetLastsSeconds()), r.LastsSeconds != nil })
	s.gauge("full", "1 while a group is waiting for space to store its writes on the relay.", func(r relay) (float64, bool) { return truth(r.Full) })
	s.gauge("lost_state", "1 for a day after the relay has lost spool data.", func(r relay) (float64, bool) { return truth(r.Lost != "") })
	s.gauge("connected", "1 while the relay is connected to the secondary site.", func(r relay) (float64, bool) { return truth(r.GetLink().GetConnected()) })
	s.gauge("lag_seconds", "Age of the oldest write that the relay has not delivered.", func(r relay) (float64, bool) { return float64(r.GetLink().GetLagSeconds()), true })
	s.gauge("limit_bytes_per_second", "Current bandwidth limit of the relay.", func(r relay) (float64, bool) { return float64(r.LimitBytesPerSecond), r.LimitBytesPerSecond > 0 })
	s.counter("offered_bytes_total", "Bytes forwarded, counted before the relay compresses and deduplicates them.", relay.GetOfferedBytes)
	s.counter("shared_bytes_total", "Bytes saved by deduplicating blocks.", relay.GetSharedBytes)
	s.counter("sent_bytes_total", "Bytes sent to the secondary site.", relay.GetSentBytes)

	spools := shelf[uint64]{prefix: "redoubt_spool_", labels: []string{"host", "group"}}
	spools.gauge("undelivered_bytes", "Size of the group's writes that this relay has not yet delivered to the secondary site.", known)
	return &relayShelves{states: states, figures: s, spools: spools, ways: wayShelf(), legs: legShelf()}
}

func wayShelf() shelf[*adminv1.Way] {
	type way = *adminv1.Way
	s := shelf[way]{prefix: "redoubt_way_", labels: []string{"group", "role"}}
	s.gauge("relays", "Relays that receive the group's writes; 0 if the host sends directly.", func(w way) (n float64, _ bool) {
		for _, u := range w.Relays {
			if u.InUse {
				n++
			}
		}
		return n, true
	})
	s.gauge("entrusted_writes", "Unreplicated writes that are stored on relays and no longer in the host's journal.", func(w way) (float64, bool) { return known(w.Entrusted.GetWrites()) })
	s.gauge("entrusted_bytes", "Approximate size of the unreplicated writes that are stored on relays and no longer in the host's journal.", func(w way) (float64, bool) { return known(w.Entrusted.GetBytes()) })
	return s
}

func legShelf() shelf[*adminv1.Leg] {
	type leg = *adminv1.Leg
	s := shelf[leg]{prefix: "redoubt_leg_", labels: []string{"group", "role", "leg"}}
	s.gauge("connected", "1 while this leg of the replication path is connected.", func(l leg) (float64, bool) { return truth(l.Connected) })
	s.gauge("lag_seconds", "Age of the oldest write waiting to cross this leg of the replication path.", func(l leg) (float64, bool) { return float64(l.GetLagSeconds()), l.LagSeconds != nil })
	s.gauge("bytes_per_second", "Current throughput of this leg of the replication path.", func(l leg) (float64, bool) { return float64(l.GetBytesPerSecond()), l.BytesPerSecond != nil })
	return s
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
