// Package health defines every reason for which a group, a daemon or the site can be unhealthy.
//
// Code that finds a problem picks its Kind from the table in codes.go and supplies the facts. The
// resulting Reason is what the status, the console, the metrics, the event log and alerts all show.
// Programs decide on its code and level, never on its text.
package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// The levels of reasons. A notice is a lasting limitation that leaves the health Normal.
const (
	Notice   = "Notice"
	Warning  = "Warning"
	Critical = "Critical"

	// Rising is the level of a Kind whose reasons are warnings until CriticalIf raises them.
	Rising = "Rising"
)

// A Kind is a row of the table. Kinds that describe cases of one problem share their code and page.
type Kind struct {
	Code  string // never changes, because scripts and alert rules depend on it
	Level string
	Page  string // of the manual

	text, hint string // with placeholders, such as {node}
}

// A Reason is one cause of bad health. Its JSON is sent between daemons and stored in the catalog.
type Reason struct {
	Level string `json:"level"`
	Code  string `json:"code"`
	Text  string `json:"text"`
	Hint  string `json:"hint,omitempty"`

	ReportedBy string    `json:"reported_by,omitempty"` // the other daemon that found it, if any
	StaleSince time.Time `json:"stale_since,omitzero"`  // when it was last confirmed, if it cannot be refreshed
}

// kinds is filled while the package is initialised.
var kinds []*Kind

func define(code, level, page, text, hint string) *Kind {
	k := &Kind{Code: code, Level: level, Page: page, text: text, hint: hint}
	kinds = append(kinds, k)
	return k
}

// variant defines another case with the same code.
func (k *Kind) variant(level, text, hint string) *Kind {
	return define(k.Code, level, k.Page, text, hint)
}

// Kinds returns the whole table.
func Kinds() []*Kind { return slices.Clone(kinds) }

// Page returns the page of the manual for a code, which may come from a newer version.
func Page(code string) string {
	if i := slices.IndexFunc(kinds, func(k *Kind) bool { return k.Code == code }); i >= 0 {
		return kinds[i].Page
	}
	return troubleshooting
}

// New returns a reason of this kind. The facts replace the placeholders of the text and then those
// of the hint, in the order of their first use. If a fact is an error with a hint, that more
// specific hint replaces the table's.
func (k *Kind) New(facts ...any) Reason { return k.For("", facts...) }

// For is like New, and also replaces {group}.
func (k *Kind) For(group redoubt.GroupID, facts ...any) Reason {
	pairs, specific := []string{groupPlaceholder, string(group)}, ""
	names := k.placeholders()
	for i, fact := range facts[:min(len(facts), len(names))] {
		switch f := fact.(type) {
		case error:
			specific = redoubt.Hint(f)
		case time.Time:
			fact = f.UTC().Format(time.RFC3339)
		}
		pairs = append(pairs, names[i], fmt.Sprint(fact))
	}
	fill := strings.NewReplacer(pairs...).Replace
	r := Reason{Level: k.Level, Code: k.Code, Text: fill(k.text), Hint: cmp.Or(specific, fill(k.hint))}
	if r.Level == Rising {
		r.Level = Warning
	}
	return r
}

const groupPlaceholder = "{group}"

// placeholders returns those that need a fact.
func (k *Kind) placeholders() (names []string) {
	for _, part := range strings.Split(k.text+k.hint, "{")[1:] {
		name := "{" + part[:strings.IndexByte(part, '}')+1]
		if name != groupPlaceholder && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// LostSegments returns the reason for a group's lost segments, with the hint that fits its state and writer.
func LostSegments(group redoubt.GroupID, state string, writer states.Writer, lost, all uint64) Reason {
	switch {
	case state == states.FailoverCommitPending:
		return SegmentsLostUncommitted.For(group, lost, all)
	case writer.IsNode(): // This includes paused reverse replication.
		return SegmentsLostFailedOver.For(group, lost, all)
	}
	return SegmentsLost.For(group, lost, all)
}

// Is reports whether r has the code of one of the kinds.
func (r Reason) Is(kinds ...*Kind) bool {
	return slices.ContainsFunc(kinds, func(k *Kind) bool { return k.Code == r.Code })
}

// CriticalIf raises the level of a Rising reason.
func (r Reason) CriticalIf(critical bool) Reason {
	if critical {
		r.Level = Critical
	}
	return r
}

// WithHint replaces the table's hint by a more specific one, unless that is empty.
func (r Reason) WithHint(hint string) Reason {
	r.Hint = cmp.Or(hint, r.Hint)
	return r
}

// Stale marks a reason that was last confirmed at the given time, and cannot be refreshed.
func (r Reason) Stale(confirmed time.Time) Reason {
	if !r.StaleSince.IsZero() {
		return r
	}
	r.StaleSince = confirmed
	r.Text += " [stale: last confirmed at " + confirmed.UTC().Format(time.RFC3339) + "]"
	return r
}

// WorstFirst moves the Critical reasons to the front, and returns its argument.
func WorstFirst(all []Reason) []Reason {
	rank := func(r Reason) int { return slices.Index([]string{Notice, Warning, Critical}, r.Level) }
	slices.SortStableFunc(all, func(a, b Reason) int { return cmp.Compare(rank(b), rank(a)) })
	return all
}
