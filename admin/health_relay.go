package admin

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/health"
)

// From where on the room of a relay is a reason to worry.
const (
	relayFillWarning  = 0.75
	relayLastsWarning = 12 * time.Hour
)

// RelayHealth says how well a relay is, and why not better.
func RelayHealth(r *adminv1.Relay) *adminv1.Health {
	h := &assessment{}
	if r.GetSilent() {
		h.add(health.RelaySilent.New(r.Name, r.GetHeard().AsTime()))
		return h.sum()
	}
	h.relay(r)
	if r.GetLost() != "" {
		h.add(health.RelayLost.New(r.Name, r.Lost))
	}
	if r.GetFull() {
		h.add(health.RelayFull.New(r.Name, FormatSize(r.UsedBytes), FormatSize(r.RoomBytes)))
	}
	for _, s := range r.GetSpools() {
		if s.Stranded {
			h.add(health.RelayStranded.New(r.Name, FormatSize(s.Bytes), s.Group, cause(s.GetDelivery().GetError()), s.Host))
		}
	}
	return h.sum()
}

// JoinHealth returns the health of a daemon that has two roles.
func JoinHealth(a, b *adminv1.Health) *adminv1.Health {
	return (&assessment{reasons: slices.Concat(a.GetReasons(), b.GetReasons(), a.GetNotices(), b.GetNotices())}).sum()
}

// relay: what concerns all groups that go through r.
func (h *assessment) relay(r *adminv1.Relay) {
	if l := r.GetLink(); !l.GetConnected() && l.GetError() != "" {
		h.add(health.RelayLink.New(r.Name, l.Error))
	}
	behind := float64(r.GetLink().GetLagSeconds()) >= lagWarning.Seconds() // a burst forecasts nothing
	switch lasts := time.Duration(r.GetLastsSeconds()) * time.Second; {
	case r.GetFull():
	case behind && r.LastsSeconds != nil && lasts < relayLastsWarning:
		h.add(health.RelayFilling.New(r.Name, lasts).CriticalIf(lasts < lastsWarning))
	case float64(r.GetUsedBytes()) > relayFillWarning*float64(r.GetRoomBytes()):
		h.add(health.RelayNearlyFull.New(r.Name, FormatSize(r.UsedBytes), FormatSize(r.RoomBytes)))
	}
}

// WayHealth is the part of a group's health that depends on relays; relays are those that have reported.
func WayHealth(g *adminv1.Group, relays []*adminv1.Relay) *adminv1.Health {
	h, w := &assessment{g: g}, g.GetWay()
	if !h.ships() {
		return h.sum()
	}
	var copies uint32
	for _, u := range w.GetRelays() {
		switch {
		case u.Full:
			h.add(health.RelayFullForGroup.New(u.Name))
		case u.Error != "":
			h.add(health.RelayUnusable.New(u.Name, u.Error))
		}
		if u.Lost {
			h.add(health.RelayLostForGroup.New(u.Name))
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
		h.add(health.RelayCopies.New(copies, w.RelayCopies))
	}
	if e := w.GetEntrusted(); e.GetAwaitedUntil() != nil {
		h.add(health.RelayAwaited.New(e.AwaitedUntil.AsTime(), e.Writes))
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
