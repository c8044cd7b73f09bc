package reporting

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/site/health"
)

const (
	// forgetAfter applies to a silent daemon that the site does not depend on.
	forgetAfter = 5 * time.Minute

	maxReasons = 32   // of one daemon for one group, and for itself
	maxText    = 2048 // bytes
)

// The roles in which a daemon reports.
const (
	Host   = "host"
	Relay  = "relay"
	Runner = "runner"
	Node   = "node"
)

// A Daemon is the sender of a report.
type Daemon struct{ Role, Name string }

// A Group is the present state of a group at the site.
type Group struct {
	Host, UUID, State string
	Epoch             uint64
}

// A posting is what a node keeps of a daemon's last report. It is never modified.
type posting struct {
	From     Daemon
	Received time.Time     // by the clock of the node that received it; it identifies the report
	Age      time.Duration // set in a Summary, so that the nodes' clocks need not agree
	// Findings are by group. Those of the daemon itself have the empty name.
	Findings map[string][]finding `json:",omitempty"`

	at time.Time // Received, by this node's clock
}

type finding struct {
	health.Reason
	Group  Group `json:",omitzero"`
	Lasted time.Duration
}

// holdsFor reports whether f still describes a group. Warnings often just restate the group's state.
func (f finding) holdsFor(g Group) bool {
	if f.Level == health.Critical {
		g.State = f.Group.State
	}
	return f.Group == g
}

// A Summary is what a node tells the other nodes.
type Summary struct {
	Report
	Postings []posting `json:",omitempty"`
}

// A Board holds the last report of every daemon on one node. It is safe for concurrent use.
type Board struct {
	group func(name string) (Group, bool)

	mu       sync.Mutex
	own      Report
	postings map[Daemon]posting
	nodes    []Daemon // the senders with the role Node, sorted
}

// NewBoard returns an empty board. group looks a group up in the catalog.
func NewBoard(group func(name string) (Group, bool)) *Board {
	return &Board{group: group, postings: map[Daemon]posting{}}
}

// SetOwn records this node's own report.
func (b *Board) SetOwn(r Report) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.own = r.withoutHealthy()
}

// Post replaces a daemon's last report.
func (b *Board) Post(from Daemon, r Report) {
	b.mu.Lock()
	defer b.mu.Unlock()
	old, now := b.postings[from], time.Now()
	p := posting{From: from, Received: now, at: now, Findings: map[string][]finding{}}
	add := func(name string, g Group, r health.Reason) {
		if len(p.Findings[name]) >= maxReasons || !valid(r) {
			return
		}
		f := finding{Reason: health.Reason{Level: r.Level, Code: r.Code, Text: plain(r.Text), Hint: plain(r.Hint)}, Group: g}
		if i := slices.IndexFunc(old.Findings[name], func(x finding) bool { return x.Code == r.Code && x.holdsFor(g) }); i >= 0 {
			if f.Lasted = old.Findings[name][i].Lasted; !old.stale() {
				f.Lasted += now.Sub(old.at)
			}
		}
		p.Findings[name] = append(p.Findings[name], f)
	}
	own := slices.DeleteFunc(slices.Clone(r.Own), func(r health.Reason) bool {
		// Many daemons see the same certificates and documents.
		return r.Is(health.CertificateExpires, health.DocumentUnreadable) && slices.Contains(b.own.Own, r)
	})
	for _, name := range slices.Sorted(maps.Keys(r.Groups)) {
		g, exists := b.group(name)
		entitled := exists && (from.Role == Node || from == Daemon{Host, g.Host})
		for _, reason := range r.Groups[name].Reasons {
			switch {
			case !entitled: // For example, the group could not be opened, and so was never registered.
				reason.Text = "group " + name + ": " + reason.Text
				own = append(own, reason)
			case !covers(b.own.Groups[name].Reasons, reason):
				add(name, g, reason)
			}
		}
	}
	for _, reason := range health.WorstFirst(own) {
		add("", Group{}, reason)
	}
	b.postings[from] = p
	if from.Role == Node && !slices.Contains(b.nodes, from) {
		b.nodes = append(b.nodes, from)
		slices.SortFunc(b.nodes, func(a, b Daemon) int { return strings.Compare(a.Name, b.Name) })
	}
}

func valid(r health.Reason) bool {
	return (r.Level == health.Warning || r.Level == health.Critical) && redoubt.ValidName("code", r.Code) == nil
}

// plain makes another daemon's text safe to show in a terminal.
func plain(text string) string {
	return strings.Join(strings.FieldsFunc(redoubt.Clip(text, maxText), func(r rune) bool { return !unicode.IsGraphic(r) }), " ")
}

// covers reports whether r adds nothing to the known reasons of a group.
func covers(known []health.Reason, r health.Reason) bool {
	return slices.ContainsFunc(known, func(k health.Reason) bool {
		sameCause := k.Code == r.Code || r.Is(health.Fenced) && k.Is(health.CommitPending, health.FailedOver)
		return sameCause && (k.Level == health.Critical || r.Level != health.Critical)
	})
}

// Summary returns what the other nodes need from this one.
func (b *Board) Summary() Summary {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := Summary{Report: b.own}
	for from, p := range b.postings {
		if p.Age = time.Since(p.at); from.Role != Node {
			s.Postings = append(s.Postings, p)
		}
	}
	return s
}

// Merge takes over another node's report, and those of its postings that are newer.
func (b *Board) Merge(node string, s Summary) {
	b.Post(Daemon{Node, node}, s.Report)
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, p := range s.Postings {
		// A copy seems younger by the time that it travelled, so it must not replace its original.
		old := b.postings[p.From]
		if p.at = time.Now().Add(-p.Age); !p.Received.Equal(old.Received) && p.at.After(old.at) {
			b.postings[p.From] = p
		}
	}
}

// Forget removes the reports of silent daemons that are not needed, and of former nodes.
func (b *Board) Forget(needed map[Daemon]bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.postings, func(from Daemon, p posting) bool {
		return !needed[from] && (from.Role == Node || time.Since(p.at) > forgetAfter)
	})
	b.nodes = slices.DeleteFunc(b.nodes, func(n Daemon) bool { return !needed[n] })
}

// Heard returns when the site last got a report from a daemon, or the zero time.
func (b *Board) Heard(from Daemon) time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.postings[from].at
}

// OfGroup returns what a group's host and the other nodes add to its known reasons.
func (b *Board) OfGroup(name string, known []health.Reason) (more []health.Reason) {
	g, _ := b.group(name)
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, from := range append([]Daemon{{Host, g.Host}}, b.nodes...) {
		more = append(more, slices.DeleteFunc(b.postings[from].reasons(name, g), func(r health.Reason) bool {
			return covers(known, r) || covers(more, r)
		})...)
	}
	return more
}

// OfDaemons returns the reported reasons that concern none of the site's groups.
func (b *Board) OfDaemons() map[Daemon][]health.Reason {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := map[Daemon][]health.Reason{}
	for from, p := range b.postings {
		all[from] = p.reasons("", Group{})
	}
	return all
}

func (p posting) stale() bool { return time.Since(p.at) >= SilenceLimit }

// reasons returns the confirmed findings about a group, worded for a reader at the site.
func (p posting) reasons(name string, g Group) (out []health.Reason) {
	for _, f := range p.Findings[name] {
		if f.Lasted < confirmAfter || !f.holdsFor(g) {
			continue
		}
		r := f.Reason
		if r.ReportedBy, r.Text = p.From.Name, p.From.Name+" reports: "+r.Text; r.Hint != "" {
			r.Hint = "on " + p.From.Name + ": " + r.Hint
		}
		if p.stale() {
			r = r.Stale(p.Received)
		}
		out = append(out, r)
	}
	return out
}
