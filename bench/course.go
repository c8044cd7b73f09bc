package main

import (
	"cmp"
	"fmt"
	"html"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt/bench/stats"
)

// course is a measurement over time, a value for each courseStep. Both are 0 for
// a step in which no request was answered.
type course struct {
	MiBps []float64 `json:"mib_per_s"`
	P99us []float64 `json:"p99_us"`
}

const courseStep = 500 // milliseconds

// parseCourse reads fio's log of completion latencies. The last step is not whole
// and left out.
func parseCourse(log string) (*course, error) {
	latencies, bytes, last := map[int][]float64{}, map[int]float64{}, 0
	for line := range strings.Lines(log) {
		var ms, ns, direction, n int
		if _, err := fmt.Sscanf(line, "%d, %d, %d, %d", &ms, &ns, &direction, &n); err != nil {
			return nil, fmt.Errorf("fio's log: %q: %w", line, err)
		}
		i := ms / courseStep
		latencies[i], last = append(latencies[i], float64(ns)/1e3), max(last, i)
		bytes[i] += float64(n)
	}
	c := &course{MiBps: make([]float64, last), P99us: make([]float64, last)}
	for i := range last {
		if len(latencies[i]) > 0 {
			c.MiBps[i], c.P99us[i] = math.Round(bytes[i]/(1<<20)*1000/courseStep), math.Round(stats.Quantile(latencies[i], 0.99))
		}
	}
	return c, nil
}

// courses returns those of a job by rival, each of its round with the median rate.
func (r *results) courses(job string) map[string]*course {
	out := map[string]*course{}
	for _, c := range r.Cells {
		if c.Job == job && c.Rival != ceiling && c.Runs[0].Course != nil {
			runs := slices.SortedFunc(slices.Values(c.Runs), func(a, b measurement) int { return cmp.Compare(a.IOPS, b.IOPS) })
			out[c.Rival] = runs[len(runs)/2].Course
		}
	}
	return out
}

// coursePlot is the height of a plot over time in pixels.
const coursePlot = 120

// courseCharts draws rate and p99 over time from y on, and returns where they end.
func (r *results) courseCharts(b *strings.Builder, y int) int {
	for _, j := range r.jobs {
		if cs := r.courses(j.name); len(cs) > 0 {
			y = r.plot(b, y, j.name+": MiB/s over time", cs, func(c *course) []float64 { return c.MiBps })
			y = r.plot(b, y, j.name+": p99 in µs over time", cs, func(c *course) []float64 { return c.P99us })
		}
	}
	return y
}

func (r *results) plot(b *strings.Builder, y int, title string, cs map[string]*course, of func(*course) []float64) int {
	steps, most := 1, 1.0
	for _, c := range cs {
		steps, most = max(steps, len(of(c))), slices.Max(append([]float64{most}, of(c)...))
	}
	top, bottom := y+2*chartGap, y+2*chartGap+coursePlot
	fmt.Fprintf(b, `<text x="8" y="%d" class="job">%s</text><path d="M%d %dV%dh%d" class="one" fill="none"/>`,
		top-chartRow, html.EscapeString(title), chartLeft, top, bottom, chartPlot)
	fmt.Fprintf(b, `<g text-anchor="end"><text x="%d" y="%d">%.0f</text><text x="%[1]d" y="%[4]d">0</text><text x="%d" y="%d">%g s</text></g>`+"\n",
		chartLeft-4, top+4, most, bottom, chartLeft+chartPlot, bottom+chartRow, float64(steps*courseStep)/1000)
	for k, name := range slices.Sorted(maps.Keys(cs)) {
		pen := `class="goal"`
		if i := slices.Index(r.rivalNames(), name); i >= 0 {
			pen = fmt.Sprintf(`stroke="%s"`, palette[i%len(palette)])
		}
		var points []string
		for i, v := range of(cs[name]) {
			points = append(points, fmt.Sprintf("%d,%.1f", chartLeft+chartPlot*(i+1)/steps, float64(bottom)-coursePlot*v/most))
		}
		legend := top + (k+1)*chartRow
		fmt.Fprintf(b, `<g %s fill="none"><polyline points="%s"/><path d="M8 %dh12"/></g><text x="24" y="%d">%s</text>`+"\n",
			pen, strings.Join(points, " "), legend, legend+4, html.EscapeString(name))
	}
	return bottom + chartRow
}
