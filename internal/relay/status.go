package relay

import (
	"cmp"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/relay/trunk"
	"github.com/redoubt-dr/redoubt/ship"
)

// Status is what a relay holds.
type Status struct {
	Room, Used int64         // bytes; Room is less than configured if the file system has less
	Growth     float64       // of Used, in bytes a second, over the last minutes
	FullIn     time.Duration // at that rate; 0: it does not grow
	Full       bool          // at least one group waits for room, or the file system has none for a large delta
	// Lost says what was here and is gone, for a day; empty: nothing.
	Lost   string
	Link   trunk.Status
	Groups []GroupStatus // by host, group and epoch
}

// GroupStatus is what a relay holds of one epoch of a group.
type GroupStatus struct {
	Host      string
	Group     redoubt.GroupID
	UUID      string
	Epoch     redoubt.Epoch
	Connected bool        // the host deposits
	Held      redoubt.LSN // the last LSN that is durable here
	Committed redoubt.LSN // the last one that the secondary is known to have
	Entrusted redoubt.LSN // the last one that only relays have, as the host said last; 0: none
	Standby   bool        // the host's deltas go another way: these are a second copy

	// Bytes are those that the secondary is not known to have. Oldest and Newest are the times of
	// their first and last write by the host's clock, zero if there are none.
	Bytes          int64
	Oldest, Newest time.Time

	Received int64  // bytes from the host since the relay started
	Sent     int64  // bytes on the link since then
	HeldBy   string // the limit that holds it back at present, if one does
	Full     bool   // the host waits for room
	Refused  string // why the secondary takes nothing at present
	Stranded bool   // not even as a branch: the writes stay until they are dropped
}

// Status returns a snapshot.
func (r *Relay) Status() Status {
	s, spare := Status{Link: r.o.Trunk.Status()}, r.spare()
	s.Full = spare < ship.MaxDeltaSize // No host may be waiting, because hosts soon bypass such a relay.
	for _, a := range r.all() {
		if g := a.status(); g.Connected || a.spool.Size() > 0 {
			s.Groups, s.Full = append(s.Groups, g), s.Full || g.Full
		}
	}
	slices.SortFunc(s.Groups, func(a, b GroupStatus) int {
		return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.Group, b.Group), cmp.Compare(a.Epoch, b.Epoch), cmp.Compare(a.UUID, b.UUID))
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	s.Room, s.Used, s.Growth = r.room(spare), r.total.used, r.trend.growth()
	s.FullIn = lasts(r.usable(spare), s.Growth)
	if r.lostLately() {
		s.Lost = r.lost
	}
	return s
}

func (a *account) status() GroupStatus {
	h, st := a.holding(), a.snapshot()
	b := a.spool.Backlog(st.committed)
	g := GroupStatus{
		Host: a.host, Group: a.Group, UUID: a.UUID, Epoch: a.Epoch, Connected: st.connected(),
		Held: max(h.Last, st.committed), Committed: st.committed, Entrusted: st.terms.Entrusted, Standby: st.terms.Standby,
		Bytes: b.Bytes, Received: st.received, Sent: st.sent, Full: st.full, Stranded: st.stranded && b.Bytes > 0,
	}
	if b.Oldest != 0 {
		g.Oldest, g.Newest = time.Unix(0, b.Oldest), time.Unix(0, b.Newest)
	}
	if st.refusal != nil {
		g.Refused = st.refusal.Error()
	}
	if st.lane != nil {
		l := st.lane.Status()
		g.Sent, g.HeldBy = g.Sent+l.Sent, l.HeldBy
	}
	return g
}
