package main

import (
	"fmt"
	"slices"

	"github.com/redoubt-dr/redoubt/bench/stats"
)

// row is a line of the report: a figure of Redoubt, or its ratio to a rival's.
type row struct {
	Name        string    `json:"name"`
	Unit        string    `json:"unit,omitempty"`
	Values      []float64 `json:"values"` // by round
	Rival       string    `json:"rival,omitempty"`
	RivalValues []float64 `json:"rival_values,omitempty"`
	Min         float64   `json:"target_min,omitempty"` // of the ratio
	Max         float64   `json:"target_max,omitempty"` // of the median, or of its ratio
	// Cost says that a lower figure is better.
	Cost bool `json:"cost,omitempty"`
	// EveryRound applies Max to the worst round instead of the median.
	EveryRound bool `json:"every_round,omitempty"`
	// Ceiling is the ratio that a server reaches which stores nothing; 0 if not measured.
	Ceiling float64 `json:"ceiling,omitempty"`
	// Invalid is the reason why the figure cannot be held against its target.
	Invalid string `json:"invalid,omitempty"`
}

func (r *results) addRow(w row) *row {
	r.Rows = append(r.Rows, &w)
	return &w
}

func (w *row) add(v float64) {
	fmt.Printf("%-50s %-14s %s\n", w.Name, product, w.format(v))
	w.Values = append(w.Values, v)
}

func (w *row) addRival(v float64) {
	fmt.Printf("%-50s %-14s %s\n", w.Name, w.Rival, w.format(v))
	w.RivalValues = append(w.RivalValues, v)
}

func (w *row) measured() bool {
	return len(w.Values) > 0 && (w.Rival == "" || len(w.RivalValues) > 0)
}

func (w *row) hasTarget() bool { return w.Min > 0 || w.Max > 0 }

// result returns the median, or with a rival the ratio of the medians, and the
// lowest and highest such figure of a single round. The row must be measured.
func (w *row) result() (mid, low, high float64) {
	mid = stats.Median(w.Values)
	if w.Rival == "" {
		return mid, slices.Min(w.Values), slices.Max(w.Values)
	}
	mid /= stats.Median(w.RivalValues)
	low, high = mid, mid
	if n := min(len(w.Values), len(w.RivalValues)); n > 1 {
		for i := range n {
			v := w.Values[i] / w.RivalValues[i]
			low, high = min(low, v), max(high, v)
		}
	}
	return mid, low, high
}

func (w *row) meets(v float64) bool { return v >= w.Min && (w.Max == 0 || v <= w.Max) }

func (w *row) met() bool {
	if !w.measured() || w.Invalid != "" {
		return false
	}
	mid, _, high := w.result()
	return w.meets(mid) && (!w.EveryRound || w.meets(high))
}

// verdict compares the row with its target.
func (w *row) verdict() string {
	switch {
	case !w.measured():
		return "**not measured**"
	case w.Invalid != "":
		return "**" + w.Invalid + "**"
	case !w.hasTarget():
		return ""
	}
	word := "**missed**"
	if w.met() {
		word = "met"
	} else if w.Ceiling > 0 && w.Ceiling < w.Min {
		word = fmt.Sprintf("missed, like %s (%.2f)", ceiling, w.Ceiling)
	}
	if _, low, high := w.result(); !w.EveryRound && w.meets(low) != w.meets(high) {
		word += " (rounds disagree)"
	}
	return word
}

// ownGoal is the share of its speed without replication that a disk must keep in the matrix.
var ownGoal = []goal{{product, 0.5}}

// withoutHost ends the names of the rows that were measured without reverse replication.
const withoutHost = ", without a host"

// jobRows returns the rows of a fio job: one for each rival, then its other figures.
func (r *results) jobRows(j job) (rows []*row) {
	own := r.cell(j.name, r.Subject)
	unit, of := "IOPS", iops
	if own != nil && own.Median.MiBps*1024 > 32*own.Median.IOPS { // requests of more than 32 KiB
		unit, of = "MiB/s", func(m measurement) float64 { return m.MiBps }
	}
	goals := slices.Clone(j.goals(r.TwoDisks))
	if r.Subject == replicated {
		goals = slices.Clone(ownGoal)
	}
	for _, name := range r.rivalNames() {
		if r.best(j.name, name) != nil && !slices.ContainsFunc(goals, func(g goal) bool { return g.Rival == name }) {
			goals = append(goals, goal{Rival: name})
		}
	}
	for _, g := range goals {
		w := &row{Name: j.title, Unit: unit, Rival: g.Rival, Min: g.Min, Values: own.values(of), RivalValues: r.best(j.name, g.Rival).values(of)}
		if top := r.cell(j.name, ceiling); top != nil && w.measured() {
			w.Ceiling = stats.Median(top.values(of)) / stats.Median(w.RivalValues)
		}
		rows = append(rows, w)
	}
	if own == nil {
		return rows
	}
	if own.Runs[0].Restart != nil {
		rows = append(rows,
			&row{Name: "Writes not yet in the image at kill -9", Unit: "MiB", Values: own.values(func(m measurement) float64 { return m.Restart.UnappliedMiB })},
			&row{Name: "First read after the restart", Unit: "s", Max: restartGoal, Values: own.values(func(m measurement) float64 { return m.Restart.Seconds })})
	}
	rows = append(rows, r.costRows(j.name, own)...)
	if alone := r.cell(j.name, hostless); alone != nil {
		rows = append(rows, &row{Name: j.title + withoutHost, Unit: unit, Rival: cephCopies, Min: 1, Values: alone.values(of), RivalValues: r.best(j.name, cephCopies).values(of)})
	}
	if rep := own.Runs[0].Replication; rep != nil && rep.RPO != nil {
		lag := &row{Name: "… highest lag at half of that rate", Unit: "s", Max: rpoGoal, EveryRound: true}
		for _, m := range own.Runs {
			p := m.Replication.RPO
			lag.Values = append(lag.Values, slices.Max(p.Lags))
			if p.IOPS < reachedRate*p.LimitIOPS {
				lag.Invalid = "rate not reached"
			}
		}
		rows = append(rows, &row{Name: "… CPU of the source alone", Unit: "s/GB", Values: own.values(func(m measurement) float64 { return m.Replication.SourceCPU })}, lag)
	}
	return rows
}

// costRows returns what a job's writes cost all daemons together, beside another revision's cost if that was measured.
func (r *results) costRows(job string, own *cell) (rows []*row) {
	if own.Runs[0].Replication == nil {
		return nil
	}
	add := func(name, unit string, goal float64, of func(measurement) float64) {
		w := &row{Name: name, Unit: unit, Cost: true, Values: own.values(of)}
		if earlier := r.cell(job, r.earlier); earlier != nil {
			w.Rival, w.RivalValues, w.Max = r.earlier, earlier.values(of), goal
		}
		rows = append(rows, w)
	}
	add("… CPU of all daemons", "s/GB", r.cpuGoals[job], func(m measurement) float64 { return m.Replication.SourceCPU + m.Replication.NodesCPU })
	if own.Runs[0].Replication.Device > 0 {
		add("… bytes that reach the device, per byte", "", 0, func(m measurement) float64 { return m.Replication.Device })
	}
	return rows
}
