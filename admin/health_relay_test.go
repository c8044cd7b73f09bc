package admin

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func TestHealthOfRelaysAndWays(t *testing.T) {
	var r *adminv1.Relay
	var w *adminv1.Way
	fills := func(lag, lasts float32) func() { return func() { r.Link.LagSeconds, r.LastsSeconds = &lag, &lasts } }
	said := func(h *adminv1.Health) string {
		var all []string
		for _, x := range h.Reasons {
			all = append(all, x.Level+" "+x.Code)
		}
		return strings.Join(all, ", ")
	}
	for name, c := range map[string]struct {
		change       func()
		relay, group string
	}{
		"well":                   {func() {}, "", ""},
		"a burst":                {fills(2, 600), "", ""},
		"room for days":          {fills(600, 3e5), "", ""},
		"room for hours":         {fills(600, 7200), "Warning relay-room", "Warning relay-room"},
		"room for minutes":       {fills(600, 600), "Critical relay-room", "Critical relay-room"},
		"nearly full":            {func() { r.UsedBytes = 80 }, "Warning relay-room", "Warning relay-room"},
		"full for another group": {func() { r.Full = true }, "Critical relay-full", ""},
		"full":                   {func() { r.Full, w.Relays[0].Full = true, true }, "Critical relay-full", "Warning relay-full"},
		"silent":                 {func() { r.Silent, r.Full = true, true }, "Warning relay-away", "Warning relay-away"},
		"cut off":                {func() { r.Link = &adminv1.Leg{Error: "no route"} }, "Warning relay-link", "Warning relay-link"},
		"wiped":                  {func() { r.Lost, w.Relays[0].Lost = "all", true }, "Warning relay-lost", "Warning relay-lost"},
		"stranded":               {func() { r.Spools = []*adminv1.Spool{{Stranded: true}} }, "Warning relay-stranded", ""},
		"one of two":             {func() { w.RelayCopies, w.Relays[1].Error = 2, "refused" }, "", "Warning relay-away, Warning relay-copies"},
		"awaited":                {func() { w.Entrusted = &adminv1.Entrusted{AwaitedUntil: timestamppb.Now()} }, "", "Critical relay-awaited"},
	} {
		r = &adminv1.Relay{Name: "r1", RoomBytes: 100, Link: &adminv1.Leg{Connected: true}}
		w = &adminv1.Way{Relays: []*adminv1.RelayUse{{Name: "r1", InUse: true}, {Name: "r2"}}}
		c.change()
		relay, group := said(RelayHealth(r)), said(WayHealth(&adminv1.Group{State: "Protected", Way: w}, []*adminv1.Relay{r}))
		if relay != c.relay || group != c.group {
			t.Errorf("%s: the relay has %q, the group %q", name, relay, group)
		}
	}
}
