package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"
)

// report prints a line for each package and each system test as it ends, and a summary.
type report struct {
	w        io.Writer
	results  []result
	packages map[string]*packageTotal
}

// packageTotal adds up the tests of one package.
type packageTotal struct {
	tests, pending int
	wall, cpu      time.Duration
	failed         bool
}

func newReport(w io.Writer, jobs []job) *report {
	r := &report{w: w, packages: map[string]*packageTotal{}}
	for _, j := range jobs {
		if r.packages[j.label()] == nil {
			r.packages[j.label()] = &packageTotal{}
		}
		r.packages[j.label()].tests++
		r.packages[j.label()].pending++
	}
	return r
}

func (r *report) add(res result) {
	r.results = append(r.results, res)
	failed := res.failure != ""
	if failed {
		r.printf("%s\n", excerpt(res.output))
	}
	if failed || res.pkg == systemTests {
		r.line(status(failed, res.skipped), res.wall, res.cpu, res.String())
	}
	p := r.packages[res.label()]
	p.wall, p.cpu, p.failed = p.wall+res.wall, p.cpu+res.cpu, p.failed || failed
	if p.pending--; p.pending == 0 {
		r.line(status(p.failed, false), p.wall, p.cpu, fmt.Sprintf("%s: %d tests", res.label(), p.tests))
	}
}

// finish prints the summary and reports whether no test failed.
func (r *report) finish(elapsed time.Duration) bool {
	slices.SortFunc(r.results, func(a, b result) int { return cmp.Compare(b.wall, a.wall) })
	r.printGroups()
	r.printf("\nSlowest tests:\n")
	for _, res := range r.results[:min(10, len(r.results))] {
		r.line("", res.wall, res.cpu, res.String())
	}
	var skips, failures []string
	var cpu time.Duration
	skipped := 0
	for _, res := range r.results {
		cpu += res.cpu
		for _, s := range res.skips {
			skips = append(skips, fmt.Sprintf("%s %s%s: %s", res.pkg, s.name, res.suffix(), s.reason))
		}
		if res.failure != "" {
			failures = append(failures, fmt.Sprintf("%s: %s\n    %s%s", res, res.failure, res.logFile, firstMessages(res.output)+timeoutFrames(res.output)))
		} else if res.skipped {
			skipped++
		}
	}
	r.list("Skipped", skips)
	r.list("Failed", failures)
	r.printf("\n%.0f s in all; the tests used %.0f s of CPU\n", elapsed.Seconds(), cpu.Seconds())
	r.printf("%d passed, %d failed, %d skipped\n", len(r.results)-len(failures)-skipped, len(failures), skipped)
	return len(failures) == 0
}

// printGroups prints the sum of the times of each group's tests, with the most expensive group first.
func (r *report) printGroups() {
	type groupTotal struct {
		tests     int
		wall, cpu time.Duration
	}
	totals := map[string]groupTotal{}
	for _, res := range r.results {
		name := res.group.name
		if res.race || res.fuzz {
			name = "All tests" + res.suffix()
		}
		t := totals[name]
		totals[name] = groupTotal{t.tests + 1, t.wall + res.wall, t.cpu + res.cpu}
	}
	byCPU := func(a, b string) int { return cmp.Compare(totals[b].cpu, totals[a].cpu) }
	r.printf("\nGroups:\n")
	for _, name := range slices.SortedFunc(maps.Keys(totals), byCPU) {
		r.line("", totals[name].wall, totals[name].cpu, fmt.Sprintf("%s: %d tests", name, totals[name].tests))
	}
}

func (r *report) line(status string, wall, cpu time.Duration, what string) {
	r.printf("%-4s %6.1f s wall %6.1f s CPU  %s\n", status, wall.Seconds(), cpu.Seconds(), what)
}

func (r *report) list(title string, items []string) {
	if len(items) > 0 {
		slices.Sort(items)
		r.printf("\n%s:\n  %s\n", title, strings.Join(items, "\n  "))
	}
}

func (r *report) printf(format string, args ...any) { _, _ = fmt.Fprintf(r.w, format, args...) }

func status(failed, skipped bool) string {
	switch {
	case failed:
		return "FAIL"
	case skipped:
		return "skip"
	}
	return "ok"
}

// excerpt shortens long output to its beginning and its end.
func excerpt(output string) string {
	const keep = 150
	lines := strings.Split(strings.TrimRight(output, "\n"), "\n")
	if len(lines) > 2*keep {
		gap := fmt.Sprintf("[%d more lines are in the log file]", len(lines)-2*keep)
		lines = slices.Concat(lines[:keep], []string{gap}, lines[len(lines)-keep:])
	}
	return strings.Join(lines, "\n")
}

// firstMessages returns the first lines that a test logged. They usually name the failed assertion,
// and CI services keep only the end of long output.
func firstMessages(output string) string {
	lines := slices.DeleteFunc(strings.Split(output, "\n"), func(line string) bool { return !messageLine.MatchString(line) })
	var b strings.Builder
	for _, line := range lines[:min(8, len(lines))] {
		fmt.Fprintf(&b, "\n%.400s", line)
	}
	return b.String()
}

// timeoutFrames returns the lines of test files in which a test waited when its time ran out.
func timeoutFrames(output string) string {
	_, stacks, timedOut := strings.Cut(output, "\npanic: test timed out")
	if !timedOut {
		return ""
	}
	frames := testFrame.FindAllString(stacks, 16)
	return "\n    timed out at " + strings.Join(frames, " ")
}
