package main

import "slices"

// mainTargets are the rows that a report repeats at its top.
var mainTargets = []struct{ section, job, name string }{
	{"replicated", flushedWrite, "Replicating: 4 KiB writes, each flushed"},
	{"replicated", randomWrite, "Replicating: 4 KiB writes, depth 16"},
	{"replicated", seqWrite, "Replicating: 128 KiB sequential writes"},
	{"first", singleRead, "Right after a failover: cold 4 KiB reads, depth 1"},
	{"failover", flushedWrite, "After a failover: 4 KiB writes, each flushed"},
	{"failover", randomWrite, "After a failover: 4 KiB writes, depth 16"},
	{"failover", seqWrite, "After a failover: 128 KiB sequential writes"},
	{"failover", singleRead, "After a failover: 4 KiB reads, depth 1"},
	{"failover", seqRead, "After a failover: 128 KiB sequential reads"},
}

// summary returns the table of those main targets whose jobs have run.
func (rep *report) summary() string {
	var all results
	for _, t := range mainTargets {
		for _, r := range rep.Sections {
			if i := slices.IndexFunc(r.jobs, func(j job) bool { return j.name == t.job }); i >= 0 && r.Name == t.section {
				all.Rows = append(all.Rows, r.mainRows(r.jobs[i], t.name)...)
			}
		}
	}
	if len(all.Rows) == 0 {
		return ""
	}
	return "## Main targets\n\n" + all.table() + "\n"
}

// mainRows returns the first row of a job under a new name, and those that compare like with like after a failover.
func (r *results) mainRows(j job, name string) (rows []*row) {
	for i, w := range r.jobRows(j) {
		switch {
		case i == 0 || w.Rival == cephJournal:
			w.Name = name
		case w.Name == j.title+withoutHost:
			w.Name = name + withoutHost
		default:
			continue
		}
		if r.Incomplete != "" {
			w.Invalid = "the section failed"
		}
		rows = append(rows, w)
	}
	return rows
}
