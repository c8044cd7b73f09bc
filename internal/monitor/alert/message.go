package alert

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/redoubt-dr/redoubt/admin"
)

// SubjectPrefix begins the subject of every alert.
const SubjectPrefix = "[Redoubt] "

// The types of messages.
const (
	typeFiring    = "alert.firing"
	typeReminder  = "alert.reminder"
	typeResolved  = "alert.resolved"
	typeDropped   = "alert.dropped"
	typeTest      = "alert.test"
	typeReport    = "report"
	typeHeartbeat = "heartbeat"
)

const (
	maxSubject = 160
	// maxItems keeps a message, and the Raft command that queues it, within the catalog's limits.
	maxItems = 1200
	// A message describes up to listedItems incidents one by one, and summarises more.
	listedItems = 10
	// detailedItems is the number of incidents whose text and hint a message keeps.
	detailedItems = 100
)

// A message is stored once for all channels. If it has items, its subject and text are made for
// each channel, from the items that the channel receives.
type message struct {
	ID      string    `json:"id"`
	Type    string    `json:"type"`
	Time    time.Time `json:"time"`
	Subject string    `json:"subject,omitempty"`
	Text    string    `json:"text,omitempty"`
	HTML    string    `json:"html,omitempty"`
	Items   []item    `json:"items,omitempty"`

	skip []string // the mail recipients that this attempt leaves out
}

// An item is an incident as a message reports it. Webhooks and commands receive this JSON.
type item struct {
	ID     string    `json:"id"`
	Object string    `json:"object"`
	Level  string    `json:"level"`
	Codes  []string  `json:"codes,omitempty"`
	Text   string    `json:"text,omitempty"`
	Hint   string    `json:"hint,omitempty"`
	Since  time.Time `json:"since"`
	Ended  time.Time `json:"ended,omitzero"`
	Once   bool      `json:"once,omitempty"` // A failed job or check: no reminder or end follows.
	// NewCodes is set in an update of an announced incident.
	NewCodes []string `json:"new_codes,omitempty"`
	// Audience replaces Level in the choice of channels. It is stored, but not sent.
	Audience string `json:"audience,omitempty"`
}

func newID(prefix string, length int) string { return prefix + strings.ToLower(rand.Text()[:length]) }

func newMessage(typ string, now time.Time) *message {
	return &message{ID: newID("msg_", 24), Type: typ, Time: now.UTC()}
}

// messageAbout returns a message with the items, the worst first.
func messageAbout(typ string, now time.Time, items []item) *message {
	slices.SortFunc(items, compareItems)
	m := newMessage(typ, now)
	m.Items = items
	seen, detailed := map[string]int{}, 0
	for i := range items {
		it := &items[i]
		if seen[it.class()]++; seen[it.class()] > listedItems || detailed >= detailedItems {
			it.Text, it.Hint = "", ""
		} else {
			detailed++
		}
	}
	return m
}

func compareItems(a, b item) int {
	return cmp.Or(cmp.Compare(a.class(), b.class()), cmp.Compare(a.Object, b.Object), cmp.Compare(a.ID, b.ID))
}

// class is equal for items with the same kind of problem. "Critical" sorts before "Warning".
func (it item) class() string { return it.Level + " (" + strings.Join(it.Codes, ", ") + ")" }

// level returns the level of the worst item, or "" if there is none.
func (m *message) level() string {
	if len(m.Items) == 0 {
		return ""
	}
	return m.Items[0].Level
}

// render returns the message as the channel receives it, or nil if none of it is for the channel.
func (m *message) render(ch *channel) *message {
	if ch.isHeartbeat() != (m.Type == typeHeartbeat) {
		return nil
	}
	out := *m
	if len(m.Items) == 0 {
		return &out
	}
	out.Items = nil
	for _, it := range m.Items {
		// A channel is not told of its own failure: those messages could fail too, and cause more.
		if it.Object != channelObject(ch.Name) && (ch.Level != admin.HealthCritical || cmp.Or(it.Audience, it.Level) == admin.HealthCritical) {
			it.Audience = ""
			out.Items = append(out.Items, it)
		}
	}
	if len(out.Items) == 0 {
		return nil
	}
	out.Subject, out.Text = out.headline(), out.body()
	return &out
}

func (m *message) headline() string {
	first := m.Items[0]
	state := map[string]string{typeFiring: first.Level, typeReminder: "Still " + first.Level, typeResolved: "Resolved"}[m.Type]
	what := first.Object
	if len(m.Items) > 1 {
		what = fmt.Sprintf("%d incidents, such as %s", len(m.Items), first.Object)
	}
	return subjectLine(SubjectPrefix + fmt.Sprintf("%s: %s: %s", state, what, first.Text))
}

func (m *message) body() string {
	var b strings.Builder
	for items := m.Items; len(items) > 0; {
		n := 1
		for len(m.Items) > listedItems && n < len(items) && items[n].class() == items[0].class() {
			n++
		}
		m.describe(&b, items[:n])
		items = items[n:]
	}
	return strings.TrimSpace(b.String())
}

// describe writes a paragraph about one item, or about several of one class.
func (m *message) describe(b *strings.Builder, items []item) {
	first := items[0]
	state := first.class()
	if m.Type == typeResolved {
		state = "Resolved, was " + state
	}
	if len(items) == 1 {
		fmt.Fprintf(b, "%s: %s\n", state, first.Object)
	} else {
		var names []string
		for _, it := range items[:min(len(items), listedItems)] {
			names = append(names, it.Object)
		}
		if more := len(items) - len(names); more > 0 {
			names = append(names, fmt.Sprintf("and %d more", more))
		}
		fmt.Fprintf(b, "%s: %s\nFor example, %s:\n", state, strings.Join(names, ", "), first.Object)
	}
	if len(first.NewCodes) > 0 {
		fmt.Fprintf(b, "  New: %s\n", strings.Join(first.NewCodes, ", "))
	}
	if first.Text != "" {
		fmt.Fprintf(b, "  %s\n", first.Text)
	}
	if first.Hint != "" && m.Type != typeResolved {
		fmt.Fprintf(b, "  Hint: %s\n", first.Hint)
	}
	fmt.Fprintf(b, "  Incident %s, started %s", first.ID, first.Since.UTC().Format(time.RFC3339))
	if !first.Ended.IsZero() {
		fmt.Fprintf(b, ", ended after %s", max(first.Ended.Sub(first.Since), 0).Round(time.Second))
	}
	b.WriteString("\n\n")
}

// subjectLine makes s safe for a header. Mail clients and ntfy would decode text that starts with "=?".
func subjectLine(s string) string {
	return oneLine(strings.ReplaceAll(s, "=?", "= ?"), maxSubject)
}

// oneLine replaces control characters and line separators with spaces, and keeps at most n bytes.
func oneLine(s string, n int) string {
	return clip(strings.TrimSpace(strings.Map(func(r rune) rune {
		if unicode.IsControl(r) || unicode.In(r, unicode.Zl, unicode.Zp, unicode.Bidi_Control) {
			return ' '
		}
		return r
	}, s)), n)
}

// clip shortens s to at most n bytes, and marks the cut.
func clip(s string, n int) string {
	if len(s) <= n {
		return s
	}
	return strings.ToValidUTF8(s[:n-3], "") + "..."
}
