package admin

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// From where on the room of a relay is a reason to worry.
const (
	relayFillWarning  = 0.75
	relayLastsWarning = 12 * time.Hour
)

const (
	relayRoomHint = "restore the link, or raise relay.room; once the relay is full, the hosts' journals fill up and each group's journal.on_full setting applies"
	relayAwayHint = "check that the relay is running and reachable; if it is permanently gone, remove it from source.targets"
)

// RelayHealth says how well a relay is, and why not better.
func RelayHealth(r *adminv1.Relay) *adminv1.Health {
	h := &health{}
	if r.GetSilent() {
		h.add(false, "relay-away", relayAwayHint, "relay %s has not reported since %s", r.Name, r.GetHeard().AsTime().Format(time.RFC3339))
		return h.sum()
	}
	h.relay(r)
	if r.GetLost() != "" {
		h.add(false, "relay-lost", "check that the relay's data_dir is correct and mounted; the hosts resend their writes automatically", "relay %s has lost the writes that it had stored for forwarding: %s", r.Name, r.Lost)
	}
	if r.GetFull() {
		h.add(true, "relay-full", relayRoomHint, "relay %s has no free space for the writes of one or more groups: %s of %s are used", r.Name, FormatSize(r.UsedBytes), FormatSize(r.RoomBytes))
	}
	for _, s := range r.GetSpools() {
		if s.Stranded {
			h.add(false, "relay-stranded", fmt.Sprintf("if you do not need these writes, run this on the relay: redoubt relay drop %s/%s", s.Host, s.Group),
				"relay %s holds %s of writes to %s that the secondary site will not accept%s", r.Name, FormatSize(s.Bytes), s.Group, cause(s.GetDelivery().GetError()))
		}
	}
	return h.sum()
}

// JoinHealth returns the health of a daemon that has two roles.
func JoinHealth(a, b *adminv1.Health) *adminv1.Health {
	return (&health{reasons: slices.Concat(a.GetReasons(), b.GetReasons(), a.GetNotices(), b.GetNotices())}).sum()
}

// relay: what concerns all groups that go through r.
func (h *health) relay(r *adminv1.Relay) {
	if l := r.GetLink(); !l.GetConnected() && l.GetError() != "" {
		h.add(false, "relay-link", "check the network link and the relay.targets setting", "relay %s cannot reach the secondary site: %s", r.Name, l.Error)
	}
	behind := float64(r.GetLink().GetLagSeconds()) >= lagWarning.Seconds() // a burst forecasts nothing
	switch lasts := time.Duration(r.GetLastsSeconds()) * time.Second; {
	case r.GetFull():
	case behind && r.LastsSeconds != nil && lasts < relayLastsWarning:
		h.add(lasts < lastsWarning, "relay-room", relayRoomHint, "relay %s will be full in about %s", r.Name, lasts)
	case float64(r.GetUsedBytes()) > relayFillWarning*float64(r.GetRoomBytes()):
		h.add(false, "relay-room", relayRoomHint, "relay %s has used %s of its %s of space for storing writes", r.Name, FormatSize(r.UsedBytes), FormatSize(r.RoomBytes))
	}
}

// WayHealth is the part of a group's health that depends on relays; relays are those that have reported.
func WayHealth(g *adminv1.Group, relays []*adminv1.Relay) *adminv1.Health {
	h, w := &health{g: g}, g.GetWay()
	if !h.ships() {
		return h.sum()
	}
	var copies uint32
	for _, u := range w.GetRelays() {
		switch {
		case u.Full:
			h.add(false, "relay-full", relayRoomHint, "relay %s has no free space for this group", u.Name)
		case u.Error != "":
			h.add(false, "relay-away", relayAwayHint, "relay %s cannot be used: %s", u.Name, u.Error)
		}
		if u.Lost {
			h.add(false, "relay-lost", "the host resends the writes that are still in its journal; writes that were held only by the relay leave a gap in the recovery points", "relay %s has lost the writes that it had stored for forwarding", u.Name)
		}
		if !u.InUse {
			continue
		}
		copies++
		if i := slices.IndexFunc(relays, func(r *adminv1.Relay) bool { return r.Name == u.Name }); i >= 0 && relays[i].Silent {
			h.reasons = append(h.reasons, RelayHealth(relays[i]).Reasons...)
		} else if i >= 0 {
			h.relay(relays[i])
		}
	}
	if w.GetRelayCopies() > 1 && copies < w.RelayCopies {
		h.add(false, "relay-copies", "start or add relays in source.targets until as many are running as the setting relay_copies requires; until then the journal keeps the writes",
			"only %d of the %d required relays receive the group's writes", copies, w.RelayCopies)
	}
	if e := w.GetEntrusted(); e.GetAwaitedUntil() != nil {
		h.add(true, "relay-awaited", "start the relay, or shorten relay_wait; when the wait is over, the host sends the changed blocks, and these writes get no recovery points",
			"replication waits until %s for an unreachable relay that holds %d writes", e.AwaitedUntil.AsTime().Format(time.RFC3339), e.Writes)
	}
	return h.sum()
}

// LeftAtRelays says which writes an unplanned failover of g would leave at relays, or might.
func LeftAtRelays(g *adminv1.Group) (out []string) {
	for _, b := range g.GetWay().GetBacklogs() {
		holds := fmt.Sprintf("%d writes to %s (%s)", b.Writes, g.Id, FormatSize(b.Bytes))
		switch last := cmp.Or(dated(b.Heard), " (none yet)"); {
		case b.Silent && b.Writes > 0:
			out = append(out, fmt.Sprintf("relay %s does not respond, and at its last report%s it held %s that the secondary site has not stored", b.Relay, last, holds))
		case b.Silent:
			out = append(out, fmt.Sprintf("relay %s does not respond, and may have received writes to %s since its last report%s", b.Relay, g.Id, last))
		case b.Writes > 0:
			out = append(out, fmt.Sprintf("relay %s holds %s that the secondary site has not stored", b.Relay, holds))
		}
	}
	return out
}

func cause(why string) string {
	if why == "" {
		return ""
	}
	return ": " + why
}
