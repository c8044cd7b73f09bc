package main

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/redoubt-dr/redoubt/bench/stats"
)

// markdown returns the whole report, with chart after the summary.
func (rep *report) markdown(chart string) string {
	var b, tables, details strings.Builder
	met, targets, seconds := 0, 0, 0.0
	b.WriteString(rep.Machine.markdown())
	for _, r := range rep.Sections {
		if r.Incomplete != "" {
			first, _, _ := strings.Cut(r.Incomplete, "\n")
			fmt.Fprintf(&b, "**The section %s failed: %s**\n\n", r.Name, first)
		}
		for _, w := range r.Rows {
			if w.hasTarget() {
				targets++
				if w.met() {
					met++
				}
			}
		}
		seconds += r.Seconds
		fmt.Fprintf(&tables, "## %s\n\n%s\n\n%s\nSection `%s` took %.0f s.\n\n", r.Title, r.Conditions, r.table(), r.Name, r.Seconds)
		details.WriteString(r.details())
	}
	fmt.Fprintf(&b, "%d of %d targets were met, in a run of %.0f s. Figures are medians of %v interleaved rounds, with the range of the rounds in parentheses. "+
		"A ratio of speeds below 1 means that Redoubt is slower. bench/DESIGN.md explains the method.\n\n%s%s%s", met, targets, seconds, rep.Options["rounds"], rep.summary(), chart, &tables)
	if details.Len() > 0 {
		b.WriteString("## Medians of all fio jobs\n\nSpread is the range of the IOPS divided by their median.\n\n" +
			"| Section | Job | Server | IOPS | MiB/s | p50 µs | p99 µs | Flush p50 µs | Flush p99 µs | Spread |\n|---|---|---|---:|---:|---:|---:|---:|---:|---:|\n" + details.String())
	}
	return b.String()
}

// table returns the rows of a section, without the columns that are empty.
func (r *results) table() string {
	lines := [][]string{{"Measurement", "Redoubt", "Rival", "Ratio", "Target", "Result"}, {"---", "---:", "---", "---:", "---:", "---"}}
	for i, w := range r.Rows {
		cells := w.cells()
		if i > 0 && r.Rows[i-1].Name == w.Name {
			cells[0], cells[1] = "", "" // the same figure against another rival
		}
		lines = append(lines, cells)
	}
	var b strings.Builder
	for _, line := range lines {
		for column, cell := range line {
			if slices.ContainsFunc(lines[2:], func(l []string) bool { return l[column] != "" }) {
				b.WriteString("| " + cell + " ")
			}
		}
		if len(r.Rows) > 0 {
			b.WriteString("|\n")
		}
	}
	for _, rival := range slices.Sorted(maps.Keys(r.Skipped)) {
		fmt.Fprintf(&b, "\n%s was skipped: %s\n", rival, r.Skipped[rival])
	}
	return b.String()
}

func (w *row) cells() []string {
	var own, ratio, target string
	rival := w.Rival
	if w.Min > 0 {
		target = fmt.Sprintf("≥ %g", w.Min)
	} else if w.Max > 0 && w.Rival != "" {
		target = fmt.Sprintf("≤ %g", w.Max)
	} else if w.Max > 0 {
		target = strings.TrimSpace(fmt.Sprintf("≤ %g %s", w.Max, w.Unit))
	}
	if len(w.Values) > 0 {
		own = w.format(stats.Median(w.Values))
	}
	if w.measured() {
		mid, low, high := w.result()
		spread := ""
		if low != high {
			spread = fmt.Sprintf(" (%s to %s)", number(low), number(high))
		}
		if w.Rival == "" {
			own += spread
		} else {
			rival, ratio = w.Rival+": "+number(stats.Median(w.RivalValues)), number(mid)+spread
		}
	}
	return []string{w.Name, own, rival, ratio, target, w.verdict()}
}

func (w *row) format(v float64) string { return strings.TrimSpace(number(v) + " " + w.Unit) }

// number formats a figure with about three significant digits, or as a whole number.
func number(v float64) string {
	switch {
	case v < 10:
		return fmt.Sprintf("%.2f", v)
	case v < 100 && v != float64(int(v)):
		return fmt.Sprintf("%.1f", v)
	}
	s := strconv.FormatFloat(v, 'f', 0, 64)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

func size(bytes int64) string {
	if bytes%(1<<30) == 0 {
		return fmt.Sprintf("%d GiB", bytes>>30)
	}
	return fmt.Sprintf("%d MiB", bytes>>20)
}

// details returns a table line for each job and server of a section.
func (r *results) details() string {
	var b strings.Builder
	for _, c := range r.Cells {
		m := c.Median
		fmt.Fprintf(&b, "| %s | %s | %s | %.0f | %.1f | %.0f | %.0f | %s | %s | %.0f %% |\n", r.Name, c.Job, c.Rival,
			m.IOPS, m.MiBps, m.P50us, m.P99us, orDash(m.FlushP50us), orDash(m.FlushP99us), 100*c.Spread)
	}
	return b.String()
}

func (f facts) markdown() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s, %d cores, %s, Linux %s, file system %s, journal on %s, %s, commit %s, %s\n\n", f.CPU, f.Cores, f.Memory, f.Kernel, f.FileSystem, f.JournalFS, f.FIO, f.Commit, f.When)
	if f.FileSystem == "tmpfs" || f.JournalFS == "tmpfs" {
		b.WriteString("**In memory (tmpfs): a flush costs nothing there, so this is no measurement of a disk**\n\n")
	}
	for _, s := range f.Busy {
		fmt.Fprintf(&b, "**The machine was busy %s**\n\n", s)
	}
	return b.String()
}

func orDash(v float64) string {
	if v == 0 {
		return "-"
	}
	return fmt.Sprintf("%.0f", v)
}
