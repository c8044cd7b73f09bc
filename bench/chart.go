package main

import (
	"fmt"
	"html"
	"math"
	"slices"
	"strings"
)

// The chart's measures in pixels.
const (
	chartLeft, chartPlot, chartRight = 440, 400, 50
	chartTop, chartRow, chartGap     = 44, 16, 24
)

// palette has a colour for each rival that reads on white and on black.
var palette = []string{"#d1495b", "#2e8bc0", "#3a9d5d", "#c77d0a", "#8e6bbf", "#6b7c8c"}

// chart draws every ratio of the report. A dot is the ratio of the medians, its bar
// covers the ratios of the single rounds, and a tick is the target.
func (rep *report) chart() string {
	var all []*row
	for _, r := range rep.Sections {
		all = append(all, r.ratios()...)
	}
	lo, hi := chartRange(all)
	x := func(v float64) float64 {
		v = min(max(v, lo), hi)
		return chartLeft + chartPlot*math.Log(v/lo)/math.Log(hi/lo)
	}
	var b strings.Builder
	var rivals []string
	y := chartTop
	for _, r := range rep.Sections {
		rows := r.ratios()
		if len(rows) == 0 {
			continue
		}
		y += chartGap - chartRow
		fmt.Fprintf(&b, `<text x="8" y="%d" class="job">%s</text>`+"\n", y+4, html.EscapeString(r.Title))
		for i, w := range rows {
			y += chartRow
			if i == 0 || rows[i-1].Name != w.Name {
				fmt.Fprintf(&b, `<text x="16" y="%d">%s</text>`, y+4, html.EscapeString(shorten(w.Name)))
			}
			if !slices.Contains(rivals, w.Rival) {
				rivals = append(rivals, w.Rival)
			}
			b.WriteString(bar(w, x, y, palette[slices.Index(rivals, w.Rival)%len(palette)]))
		}
		y += chartRow
	}
	end := y
	for _, r := range rep.Sections {
		end = r.courseCharts(&b, end)
	}
	return frame(lo, hi, x, y, end) + b.String() + "</svg>\n"
}

// ratios returns the rows of speeds that were measured against a rival.
func (r *results) ratios() []*row {
	return slices.DeleteFunc(slices.Clone(r.Rows), func(w *row) bool { return w.Rival == "" || w.Cost || !w.measured() })
}

// shorten cuts a label to the room that the rival's name leaves.
func shorten(label string) string {
	const most = 60
	if runes := []rune(label); len(runes) > most {
		return string(runes[:most-1]) + "…"
	}
	return label
}

func bar(w *row, x func(float64) float64, y int, colour string) string {
	var b strings.Builder
	mid, low, high := w.result()
	fmt.Fprintf(&b, `<text x="%d" y="%d" text-anchor="end">%s</text>`, chartLeft-8, y+4, html.EscapeString(w.Rival))
	fmt.Fprintf(&b, `<g stroke="%s" fill="%s"><title>%s: %.2f (%.2f to %.2f)</title><path d="M%.1f %dH%.1f" stroke-width="2"/><circle cx="%.1f" cy="%d" r="4"/></g>`,
		colour, colour, html.EscapeString(w.Name+", "+w.Rival), mid, low, high, x(low), y, x(high), x(mid), y)
	if w.Min > 0 {
		fmt.Fprintf(&b, `<path d="M%.1f %dv10" class="goal"/>`, x(w.Min), y-5)
	}
	fmt.Fprintf(&b, `<text x="%d" y="%d">%.2f</text>`+"\n", chartLeft+chartPlot+8, y+4, mid)
	return b.String()
}

// frame is the head of the file: colours for light and dark, title, grid.
func frame(lo, hi float64, x func(float64) float64, bottom, end int) string {
	var b strings.Builder
	width := chartLeft + chartPlot + chartRight
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" width="%d" height="%d" font-family="sans-serif" font-size="11">
<style>
text{fill:#222}.back{fill:#fff}.grid{stroke:#ddd}.one{stroke:#777}.goal{stroke:#222;stroke-width:2}.job{font-weight:bold}
@media (prefers-color-scheme:dark){text{fill:#ddd}.back{fill:#14181d}.grid{stroke:#343b43}.one{stroke:#999}.goal{stroke:#eee}}
</style>
<rect width="100%%" height="100%%" class="back"/>
<text x="8" y="18" font-size="13">Redoubt's speed relative to a rival (above 1 is faster). Dot: median. Bar: range of the rounds. Tick: target.</text>
`, width, end+8, width, end+8)
	for v := lo; v <= hi*1.001; v *= 2 {
		class := "grid"
		if v == 1 {
			class = "one"
		}
		fmt.Fprintf(&b, `<path d="M%.1f %dV%d" class="%s"/><text x="%.1f" y="%d" text-anchor="middle">%g</text>`+"\n", x(v), chartTop-4, bottom, class, x(v), chartTop-8, v)
	}
	return b.String()
}

// chartRange returns powers of two around all that is drawn, and around 1.
func chartRange(rows []*row) (lo, hi float64) {
	lo, hi = 0.5, 2
	see := func(v float64) {
		for ; v > 0 && v < lo && lo > 1.0/64; lo /= 2 {
		}
		for ; v > hi && hi < 64; hi *= 2 {
		}
	}
	for _, w := range rows {
		_, low, high := w.result()
		see(low)
		see(high)
		see(w.Min)
	}
	return lo, hi
}
