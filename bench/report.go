package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/bench/stats"
)

// report is everything that a run has measured.
type report struct {
	Machine  facts          `json:"machine"`
	Options  map[string]any `json:"options"`
	Sections []*results     `json:"sections"`
	name     string         // of its files
}

func newReport(ctx context.Context, o options) *report {
	name := time.Now().UTC().Format("2006-01-02T150405Z")
	if o.replicate {
		name += "-replicated"
	}
	return &report{name: name, Machine: machine(ctx, o.dir, o.journalDir), Options: map[string]any{"rounds": o.rounds, "seconds": o.seconds,
		"disk_bytes": o.size, "long_disk_bytes": o.long, "vast_disk_bytes": o.vast, "journal_dir": o.journalDir, "cold": o.cold}}
}

// results is what one section has measured.
type results struct {
	Name       string            `json:"name"`
	Title      string            `json:"title"`
	Conditions string            `json:"conditions"`
	Seconds    float64           `json:"seconds"`
	Subject    string            `json:"subject"`   // the rival that ratios are about
	TwoDisks   bool              `json:"two_disks"` // the journal has its own device
	Skipped    map[string]string `json:"skipped,omitempty"`
	Rows       []*row            `json:"rows"`
	Cells      []*cell           `json:"cells,omitempty"`
	// Incomplete is the error that ended the section early; its rows have fewer rounds.
	Incomplete string `json:"incomplete,omitempty"`
	jobs       []job
	earlier    string             // the rival that is another revision, if any
	writesOnly []string           // rivals that run no read jobs
	cpuGoals   map[string]float64 // by job: the highest ratio of processor time to that rival's
	machine    *facts
}

// cell is one fio job on one rival.
type cell struct {
	Job    string        `json:"job"`
	Rival  string        `json:"rival"`
	Runs   []measurement `json:"runs"` // by round
	Median measurement   `json:"median"`
	Spread float64       `json:"spread"` // (max-min)/median of IOPS
}

func (r *results) skip(rival, why string) {
	if r.Skipped == nil {
		r.Skipped = map[string]string{}
	}
	if r.Skipped[rival] == "" {
		fmt.Printf("%s is skipped: %s\n", rival, why)
		r.Skipped[rival] = why
	}
}

func (r *results) cell(job, rival string) *cell {
	for _, c := range r.Cells {
		if c.Job == job && c.Rival == rival {
			return c
		}
	}
	return nil
}

// best returns the cell of a rival's fastest variant, or nil.
func (r *results) best(job, rival string) (best *cell) {
	for _, c := range r.Cells {
		if c.Job == job && family(c.Rival) == rival && (best == nil || c.Median.IOPS > best.Median.IOPS) {
			best = c
		}
	}
	return best
}

// family returns a rival's name without its variant.
func family(rival string) string {
	if strings.HasPrefix(rival, product) { // the name of a revision may contain the mark
		return rival
	}
	name, _, _ := strings.Cut(rival, variantMark)
	return name
}

func (r *results) add(job, rival string, m measurement) {
	c := r.cell(job, rival)
	if c == nil {
		c = &cell{Job: job, Rival: rival}
		r.Cells = append(r.Cells, c)
	}
	c.Runs = append(c.Runs, m)
}

// rivalNames returns the rivals of the fio jobs, sorted, without Redoubt's own sites and the ceiling.
func (r *results) rivalNames() []string {
	var out []string
	for _, c := range r.Cells {
		if name := family(c.Rival); name != r.Subject && name != hostless && name != ceiling && !slices.Contains(out, name) {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return out
}

// summarise computes the medians and rows of the fio jobs. It is called once.
func (r *results) summarise() {
	for _, c := range r.Cells {
		by := func(f func(measurement) float64) float64 { return stats.Median(c.values(f)) }
		c.Median = measurement{IOPS: by(iops),
			MiBps:      by(func(m measurement) float64 { return m.MiBps }),
			P50us:      by(func(m measurement) float64 { return m.P50us }),
			P99us:      by(func(m measurement) float64 { return m.P99us }),
			FlushP50us: by(func(m measurement) float64 { return m.FlushP50us }),
			FlushP99us: by(func(m measurement) float64 { return m.FlushP99us })}
		c.Spread = stats.Spread(c.values(iops))
	}
	slices.SortFunc(r.Cells, func(a, b *cell) int { return cmp.Or(cmp.Compare(a.Job, b.Job), cmp.Compare(a.Rival, b.Rival)) })
	slices.SortFunc(r.jobs, func(a, b job) int { return cmp.Compare(a.name, b.name) })
	for _, j := range r.jobs {
		r.Rows = append(r.Rows, r.jobRows(j)...)
	}
}

func iops(m measurement) float64 { return m.IOPS }

// values returns one figure of each round. A nil cell has none.
func (c *cell) values(f func(measurement) float64) (vs []float64) {
	if c == nil {
		return nil
	}
	for _, m := range c.Runs {
		vs = append(vs, f(m))
	}
	return vs
}

// save writes the tables, the chart and the JSON side by side.
func (rep *report) save(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	base := filepath.Join(dir, rep.name)
	for ext, text := range map[string]string{".md": rep.markdown("![Ratios to the rivals](" + rep.name + ".svg)\n\n"), ".svg": rep.chart()} {
		if err := os.WriteFile(base+ext, []byte(text), 0o644); err != nil {
			return err
		}
	}
	b, err := json.MarshalIndent(rep, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(base+".json", append(b, '\n'), 0o644)
}
