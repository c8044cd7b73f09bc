package main

import (
	"cmp"
	"io"
	"slices"
)

// tally counts the jobs in one row of the table.
type tally struct{ passed, failed, notApplicable, notRun int }

// printTable prints where the record of "all" stands, including the results of earlier runs.
// The Proxmox tier is not among the jobs, and is counted from the tests.
func printTable(w io.Writer, rec *record, jobs []job, tests []*test) {
	rows := map[string]*tally{}
	kinds := []string{"unit", "system", "platform", "broken", "long", "proxmox", "race", "fuzz", "total"}
	for _, kind := range kinds {
		rows[kind] = &tally{}
	}
	var failures, skips []string
	for _, j := range jobs {
		row, name := rows[j.kind()], j.String()
		reason, skipped := rec.skipped[name]
		// A pass with uncommitted changes counts until the next run, which cannot tell what it tested.
		passed := rec.stillPasses(j) || rec.passedAt[name] == uncommitted && rec.commit == uncommitted
		switch {
		case passed && skipped:
			row.notApplicable++
			skips = append(skips, name+": "+reason)
		case passed:
			row.passed++
		case rec.passedAt[name] == "" && rec.failedAt[name] != "":
			row.failed++
			failures = append(failures, name)
		default:
			row.notRun++
		}
	}
	for _, t := range tests {
		if t.group.tier == proxmox {
			rows["proxmox"].notApplicable++
		}
	}
	if rows["proxmox"].notApplicable > 0 {
		skips = append(skips, "the proxmox tier: run make test-proxmox on a Proxmox VE node")
	}

	r := &report{w: w}
	r.list("Not applicable", skips)
	r.list("Unsteady or fixed", rec.repeated(jobs))
	r.list("Still failing", failures)
	r.printf("\nResults from %.12s to %.12s, with REDOUBT_SEED=%s:\n", cmp.Or(rec.began, rec.commit), rec.commit, rec.seed)
	const format = "%-8v %7v %7v %15v %8v\n"
	r.printf(format, "", "passed", "failed", "not applicable", "not run")
	total := rows["total"]
	for _, kind := range slices.DeleteFunc(kinds, func(kind string) bool { return kind != "total" && *rows[kind] == tally{} }) {
		t := *rows[kind]
		r.printf(format, kind, t.passed, t.failed, t.notApplicable, t.notRun)
		if kind != "total" {
			*total = tally{total.passed + t.passed, total.failed + t.failed, total.notApplicable + t.notApplicable, total.notRun + t.notRun}
		}
	}
	if total.failed+total.notRun > 0 {
		r.printf("To continue, run the same command again. To start afresh, delete %s.\n", rec.file)
	}
}
