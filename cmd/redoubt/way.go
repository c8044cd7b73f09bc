package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// printWays draws how writes reach the secondary site, and lists the relays. Without relays it
// prints nothing.
func printWays(w io.Writer, st *adminv1.GetStatusResponse) {
	var rows [][]string
	var notes []string
	add := func(group string, way *adminv1.Way) {
		if len(way.GetLegs()) == 0 || slices.ContainsFunc(rows, func(row []string) bool { return row[0] == group }) {
			return
		}
		rows = append(rows, append([]string{group}, wayCells(way.Legs)...))
		for _, note := range wayNotes(way) {
			notes = append(notes, group+": "+note+"\n")
		}
	}
	said := st.GetNode().GetHealth().GetReasons()
	for _, g := range st.Groups {
		add(g.Id, g.Way)
		said = slices.Concat(said, g.GetHealth().GetReasons())
	}
	for _, r := range st.Relays {
		for _, s := range r.Spools {
			if r.Heard == nil && !s.Stranded { // this is the relay
				s.Deposit.From, s.Deposit.To, s.Delivery.To = s.Host, r.Name, r.GetLink().GetTo()
				add(s.Group, &adminv1.Way{Legs: []*adminv1.Leg{s.Deposit, s.Delivery}, Entrusted: s.Entrusted})
			}
		}
	}
	if len(rows) > 0 {
		fmt.Fprintln(w)
		t := newTable(w, "GROUP", "HOST", " ", "RELAY", "LINK", "NODE")
		for _, row := range rows {
			t.row(row...)
		}
		t.flush()
		fmt.Fprint(w, strings.Join(notes, ""))
	}
	if len(st.Relays) > 0 {
		fmt.Fprintln(w)
		printRelays(w, st.Relays, said)
	}
}

// wayCells are those from HOST to NODE.
func wayCells(legs []*adminv1.Leg) []string {
	first, last := legs[0], legs[len(legs)-1]
	if first == last {
		return []string{first.From, " ", "none", arrow(last), last.To}
	}
	return []string{first.From, arrow(first), first.To, arrow(last), last.To}
}

// arrow draws a leg with its lag and rate, as far as they are known: "--[0.4s, 1.5 MiB/s]-->".
func arrow(l *adminv1.Leg) string {
	var words []string
	if !l.Connected {
		words = append(words, "DOWN")
	}
	if l.LagSeconds != nil {
		words = append(words, spanOf(*l.LagSeconds))
	}
	if l.Connected && l.BytesPerSecond != nil {
		words = append(words, iec(*l.BytesPerSecond)+"/s")
	}
	return "--[" + cmp.Or(strings.Join(words, ", "), "up") + "]-->"
}

func wayNotes(way *adminv1.Way) (out []string) {
	if l := way.Legs[len(way.Legs)-1]; l.Error != "" {
		out = append(out, "the relay cannot deliver to the secondary site: "+l.Error)
	} else if l.HeldBy != "" {
		out = append(out, "the relay is throttled by "+l.HeldBy)
	}
	var holders []string
	for _, u := range way.Relays {
		if u.InUse {
			holders = append(holders, u.Name)
		}
	}
	relay := "the relay"
	if len(holders) > 1 {
		relay = "both relays"
		out = append(out, "relays "+strings.Join(holders, " and ")+" each receive a copy of every write")
	}
	if e := way.Entrusted; e != nil {
		since := ""
		if e.Since != nil {
			since = " (" + iec(e.Bytes) + ") since " + e.Since.AsTime().Format(time.RFC3339)
		}
		out = append(out, fmt.Sprintf("if %s failed now, %d writes%s, up to LSN %d, would have no recovery points; the host's disks would still have the latest data",
			relay, e.Writes, since, e.UpToLsn))
	} else if way.SafeAt == "relay" && !slices.ContainsFunc(way.Backlogs, (*adminv1.Backlog).GetSilent) {
		out = append(out, "losing "+relay+" now would lose no writes or recovery points")
	}
	return out
}

// printRelays lists relays, and the reasons of their health that have not been said.
func printRelays(w io.Writer, relays []*adminv1.Relay, said []*adminv1.HealthReason) {
	t := newTable(w, "RELAY", "HEALTH", "ROOM", "FULL IN", "LINK", "NODE", "LIMIT", "SENT")
	for _, r := range relays {
		var lasts, link, limit string
		if r.Full {
			lasts = "full"
		} else if r.LastsSeconds != nil {
			lasts = spanOf(*r.LastsSeconds)
		}
		if r.Silent {
			lasts, link = "unknown", "unknown"
		} else if r.Link != nil {
			link = arrow(r.Link)
		}
		if r.LimitBytesPerSecond > 0 {
			limit = iec(r.LimitBytesPerSecond) + "/s"
		}
		t.row(r.Name, r.GetHealth().GetLevel(), iec(r.UsedBytes)+" of "+iec(r.RoomBytes), lasts, link, r.GetLink().GetTo(), limit, iec(r.SentBytes)+" for "+iec(r.OfferedBytes))
	}
	t.flush()
	for _, r := range relays {
		for _, reason := range r.GetHealth().GetReasons() {
			if !slices.ContainsFunc(said, func(x *adminv1.HealthReason) bool { return x.Text == reason.Text }) {
				fmt.Fprintf(w, "%s: %s\n", r.Name, worry(reason))
			}
		}
	}
}

func spanOf(seconds float32) string { return lag(new(float64(seconds))) }
