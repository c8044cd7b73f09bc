package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/when"
)

// table aligns rows under a head. In a pipe or a file, it has all its columns.
//
// On a screen, a table that is too wide is narrowed in these steps, until it fits:
//
//  1. Columns that are empty in every row are left out.
//  2. Optional columns are left out, and a note names them.
//  3. The last column is wrapped, and a long name in the first column gets a line of its own.
//  4. The widest values move below their rows, as "HEAD: value". If most values of a column are too
//     wide, the whole column moves.
//
// No value is ever cut. One that is wider than the screen is left to the terminal to wrap, so that
// it can still be copied.
type table struct {
	out     io.Writer
	piped   *tabwriter.Writer // nil on a screen
	head    []string
	rows    [][]string // on a screen, the rows since the last flush
	details []string   // the heads of the optional columns
	started bool       // the head was printed
}

const (
	gutter    = "  "
	emptyCell = "-"

	minFirstWidth = 20 // names up to this width always share the line with their row
	minLastWidth  = 24 // text is not wrapped into a narrower column
)

func newTable(w io.Writer, head ...string) *table {
	t := &table{out: w, head: head}
	if screenOf(w) == nil {
		t.piped = tabwriter.NewWriter(w, 0, 0, len(gutter), ' ', 0)
		t.row(head...)
		return t
	}
	t.head = make([]string, len(head))
	for i, h := range head {
		t.head[i] = cmp.Or(oneLine(h), emptyCell)
	}
	return t
}

// optional names the columns that a narrow screen can do without, least important first.
func (t *table) optional(heads ...string) *table {
	t.details = heads
	return t
}

// printTable prints rows under a head. It leaves out the columns named in sparse if they are empty
// in every row, and optional is as for the method of that name.
func printTable(w io.Writer, head []string, rows [][]string, sparse []string, optional ...string) {
	for _, name := range sparse {
		c := slices.Index(head, name)
		if slices.ContainsFunc(rows, func(row []string) bool { return row[c] != "" }) {
			continue
		}
		head = slices.Delete(head, c, c+1)
		for i := range rows {
			rows[i] = slices.Delete(rows[i], c, c+1)
		}
	}
	t := newTable(w, head...).optional(optional...)
	for _, row := range rows {
		t.row(row...)
	}
	t.flush()
}

func (t *table) row(cells ...string) {
	for i, c := range cells {
		cells[i] = cmp.Or(oneLine(c), emptyCell)
	}
	if t.piped != nil {
		fmt.Fprintln(t.piped, strings.Join(cells, "\t"))
		return
	}
	row := slices.Repeat([]string{emptyCell}, len(t.head))
	for i := range copy(row, cells) {
		if isLiteral(t.head[i]) {
			continue
		}
		if at, err := time.Parse(time.RFC3339Nano, row[i]); err == nil {
			row[i] = when.Format(at.Local())
		} else {
			row[i] = localTimes(row[i])
		}
	}
	t.rows = append(t.rows, row)
}

func (t *table) flush() {
	if t.piped != nil {
		_ = t.piped.Flush()
		return
	}
	l := t.fit(screenOf(t.out))
	var b strings.Builder
	if !t.started {
		l.writeRow(&b, t.head, nil)
	}
	for _, row := range t.rows {
		l.writeRow(&b, row, l.below)
	}
	fmt.Fprint(raw(t.out), b.String()) // the cells are escaped, and the colours must not be
	if len(l.hidden) > 0 && !t.started {
		printNote(t.out, "(--wide adds %s)", strings.Join(l.hidden, ", "))
	}
	t.rows, t.started = nil, true
}

// layout says where the columns of a table go on a screen. Columns are indexes into head.
type layout struct {
	*table
	screen  *screen
	limit   int   // the width of the screen
	natural []int // for each column, the width of its widest cell
	widths  []int // for each column, the width that it gets

	aligned []int    // the columns under the head
	below   []int    // the columns below each row
	hidden  []string // the heads of the optional columns that were left out
}

func (t *table) fit(s *screen) *layout {
	l := &layout{table: t, screen: s, limit: s.columns(), natural: make([]int, len(t.head))}
	for c, head := range t.head {
		l.aligned = append(l.aligned, c)
		l.natural[c] = displayWidth(head)
		for _, row := range t.rows {
			l.natural[c] = max(l.natural[c], displayWidth(row[c]))
		}
	}
	l.widths = slices.Clone(l.natural)
	remove := func(c int) { l.aligned = slices.DeleteFunc(l.aligned, func(other int) bool { return other == c }) }
	for c := len(t.head) - 1; c > 0 && l.excess() > 0; c-- {
		if !slices.ContainsFunc(t.rows, func(row []string) bool { return row[c] != emptyCell }) {
			remove(c)
		}
	}
	for _, head := range t.details {
		if c := slices.Index(t.head, head); l.excess() > 0 && slices.Contains(l.aligned, c) {
			remove(c)
			l.hidden = append(l.hidden, head)
		}
	}
	for !l.squeeze() && len(l.aligned) > 1 {
		widest := l.aligned[len(l.aligned)-1]
		for _, c := range slices.Backward(l.aligned[1:]) {
			if l.natural[c] > l.natural[widest] && !healthLabels[t.head[c]] {
				widest = c
			}
		}
		copy(l.widths, l.natural)
		if l.widths[widest] -= l.excess(); l.widths[widest] >= displayWidth(t.head[widest]) && l.mostCellsFit(widest) {
			break
		}
		remove(widest)
		l.below = append(l.below, widest)
	}
	slices.Sort(l.below)
	return l
}

// excess returns by how much the aligned columns are too wide.
func (l *layout) excess() int {
	total := -len(gutter)
	for _, c := range l.aligned {
		total += l.widths[c] + len(gutter)
	}
	return total - l.limit
}

// squeeze narrows the last and the first column, and reports whether the table then fits.
func (l *layout) squeeze() bool {
	copy(l.widths, l.natural)
	last := l.aligned[len(l.aligned)-1]
	if l.excess() <= 0 || last == 0 {
		return l.excess() <= 0
	}
	narrowest := min(l.natural[0], max(minFirstWidth, displayWidth(l.head[0])))
	for _, first := range []int{l.natural[0], narrowest} {
		l.widths[0], l.widths[last] = first, l.natural[last]
		if l.excess() <= 0 {
			return true
		}
		l.widths[last] -= l.excess()
		if l.widths[last] >= max(minLastWidth, displayWidth(l.head[last])) && l.mostCellsFit(last) {
			return true
		}
	}
	return false
}

func (l *layout) mostCellsFit(c int) bool {
	balance := 0
	for _, row := range l.rows {
		if _, fits := l.wrapInColumn(c, row[c]); !fits {
			balance--
		} else if row[c] != emptyCell {
			balance++
		}
	}
	return balance >= 0
}

// wrapInColumn is wrap for a cell under the head, where only the last column can have several lines.
func (l *layout) wrapInColumn(c int, cell string) (lines []string, fits bool) {
	lines, fits = l.wrap(c, cell, l.widths[c])
	return lines, fits && (len(lines) == 1 || c == l.aligned[len(l.aligned)-1])
}

// wrap returns the lines of a cell of column c, and whether all are within limit.
func (l *layout) wrap(c int, cell string, limit int) (lines []string, fits bool) {
	if lines = []string{cell}; !isLiteral(l.head[c]) {
		lines = wrapWords(cell, limit)
	}
	return lines, !slices.ContainsFunc(lines, func(line string) bool { return displayWidth(line) > limit })
}

func (l *layout) writeRow(b *strings.Builder, row []string, below []int) {
	line, offset := "", 0
	for i, c := range l.aligned {
		cell, padding := l.screen.paint(l.head[c], row[c]), l.widths[c]-displayWidth(row[c])
		switch {
		case padding >= 0 || len(l.aligned) == 1:
			line += cell + strings.Repeat(" ", max(padding, 0)) + gutter
		case i == 0:
			b.WriteString(cell + "\n")
			line = strings.Repeat(" ", l.widths[c]) + gutter
		default:
			if lines, fits := l.wrapInColumn(c, row[c]); fits {
				line += strings.Join(lines, "\n"+strings.Repeat(" ", offset))
			} else {
				line += strings.Repeat(" ", l.widths[c]) + gutter
				below = append([]int{c}, below...)
			}
		}
		offset += l.widths[c] + len(gutter)
	}
	b.WriteString(strings.TrimRight(line, " ") + "\n")
	l.writeBelow(b, row, below)
}

// writeBelow writes cells as "HEAD: value", as many on a line as fit.
func (l *layout) writeBelow(b *strings.Builder, row []string, columns []int) {
	used := 0 // of the current line
	endLine := func() {
		if used > 0 {
			b.WriteByte('\n')
		}
		used = 0
	}
	for _, c := range columns {
		if row[c] == emptyCell || strings.TrimSpace(row[c]) == "" {
			continue
		}
		label := gutter + l.head[c] + ": "
		need := displayWidth(label + row[c])
		if used+need > l.limit {
			endLine()
		}
		used += need
		if need <= l.limit {
			b.WriteString(label + l.screen.paint(l.head[c], row[c]))
		} else if lines, fits := l.wrap(c, row[c], l.limit-displayWidth(label)); fits {
			b.WriteString(label + strings.Join(lines, "\n"+strings.Repeat(" ", displayWidth(label))))
		} else {
			lines, _ = l.wrap(c, row[c], l.limit-len(gutter))
			b.WriteString(strings.TrimRight(label, " ") + "\n" + gutter + strings.Join(lines, "\n"+gutter))
		}
	}
	endLine()
}

// fields prints aligned "name: value" lines; empty values are left out.
func fields(w io.Writer, pairs ...string) {
	s := screenOf(w)
	if s != nil {
		w = raw(w) // the text is escaped below, and the colours must not be
	}
	tw := tabwriter.NewWriter(w, 0, 0, len(gutter), ' ', 0)
	for i := 0; i+1 < len(pairs); i += 2 {
		name, value := pairs[i], oneLine(pairs[i+1])
		if s != nil && !isLiteral(name) {
			name, value = oneLine(name), s.paint(name, localTimes(value))
		}
		if value != "" {
			fmt.Fprintf(tw, "%s:\t%s\n", name, value)
		}
	}
	_ = tw.Flush()
}
