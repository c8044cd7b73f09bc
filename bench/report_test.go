package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// sample is a run of one job with made-up figures: redoubt 10, 20, 30 IOPS,
// a loop device half of it, nbdkit-file the same but for one round.
func sample() *results {
	r := &results{Name: "s", Subject: product, jobs: []job{{name: "j", title: "j", targets: []goal{{loopDirect, 1.3}, {nbdkit, 1.2}, {"nbd-server", 1}}}}}
	for i, v := range []float64{30, 10, 20} {
		r.add("j", product, measurement{IOPS: v, P50us: 5, P99us: 7})
		r.add("j", loopDirect, measurement{IOPS: v / 2})
		r.add("j", nbdkit, measurement{IOPS: []float64{30, 5, 20}[i]})
	}
	return r
}

func reportOf(r *results) *report {
	r.summarise()
	return &report{Sections: []*results{r}}
}

func wantText(t *testing.T, got string, want ...string) {
	t.Helper()
	for _, w := range want {
		if !strings.Contains(got, w) {
			t.Errorf("no %q in\n%s", w, got)
		}
	}
}

func TestRatiosAndVerdicts(t *testing.T) {
	wantText(t, reportOf(sample()).markdown(""),
		"1 of 3 targets were met",
		"| j | 20 IOPS | loop-direct: 10 | 2.00 | ≥ 1.3 | met |",
		"|  |  | nbdkit-file: 20 | 1.00 (1.00 to 2.00) | ≥ 1.2 | **missed** (rounds disagree) |",
		"| nbd-server |  | ≥ 1 | **not measured** |",
		"| s | j | redoubt | 20 | 0.0 | 5 | 7 | - | - | 100 % |")
}

func TestARivalIsShownWithItsFastestVariant(t *testing.T) {
	r := &results{Subject: product, jobs: []job{{name: "j", title: "j", targets: []goal{{cephCopies, 1}}}}}
	for _, v := range []float64{10, 20, 30} {
		r.add("j", product, measurement{IOPS: v})
		r.add("j", cephCopies+"/a", measurement{IOPS: 400 / v}) // It has the best single round.
		r.add("j", cephCopies+"/b", measurement{IOPS: 25})
		r.add("j", cephCopies+"/c", measurement{IOPS: 5})
	}
	md := reportOf(r).markdown("")
	wantText(t, md, "| j | 20 IOPS | ceph-copies: 25 | 0.80 (0.40 to 1.20) | ≥ 1 | **missed** (rounds disagree) |", "0 of 1 targets", "| j | ceph-copies/c | 5 |")
}

func TestCostsAreComparedWithAnotherRevision(t *testing.T) {
	const earlier = product + "@origin/main"
	r := &results{Subject: product, earlier: earlier, jobs: []job{{name: "j", title: "j"}}, cpuGoals: map[string]float64{"j": 0.65}}
	r.add("j", product, measurement{IOPS: 30, Replication: &replication{SourceCPU: 1, NodesCPU: 5, Device: 4}})
	r.add("j", earlier, measurement{IOPS: 20, Replication: &replication{SourceCPU: 2, NodesCPU: 8, Device: 5}})
	wantText(t, reportOf(r).markdown(""), "| j | 30 IOPS | "+earlier+": 20 | 1.50 |",
		"| 6.00 s/GB | "+earlier+": 10 | 0.60 | ≤ 0.65 | met |", "| 4.00 | "+earlier+": 5.00 | 0.80 |")
	if len(r.ratios()) != 1 {
		t.Error("the chart of speeds shows costs")
	}
}

func TestUpperLimits(t *testing.T) {
	wantText(t, (&results{Rows: []*row{
		{Name: "a", Unit: "%", Max: 1, Values: []float64{0.5, 0.7, 1.5}},
		{Name: "b", Max: 100, Values: []float64{2014}},
	}}).table(),
		"| Measurement | Redoubt | Target | Result |\n",
		"| a | 0.70 % (0.50 to 1.50) | ≤ 1 % | met (rounds disagree) |",
		"| b | 2,014 | ≤ 100 | **missed** |")
}

// What a server that does nothing cannot reach is missed in another way.
func TestVerdictAboveTheCeiling(t *testing.T) {
	r := sample()
	r.add("j", ceiling, measurement{IOPS: 22}) // 1.1 of nbdkit-file's 20
	wantText(t, reportOf(r).markdown(""), "| ≥ 1.2 | missed, like nbdkit-null (1.10) (rounds disagree) |")
}

// With -replicate, the figure is compared with the disk's own without replication.
// The worst round decides about the lag.
func TestVerdictsOfReplication(t *testing.T) {
	r := &results{Subject: replicated, jobs: []job{{name: "j", targets: []goal{{loopDirect, 9}}}, {name: "slow"}}}
	for _, lag := range []float64{0.2, 2.5, 0.3} {
		r.add("j", replicated, measurement{IOPS: 40, Replication: &replication{SourceCPU: 3, RPO: &rpo{20, 20, []float64{0.1, lag}}}})
		r.add("j", product, measurement{IOPS: 100})
	}
	r.add("slow", replicated, measurement{IOPS: 40, Replication: &replication{RPO: &rpo{20, 5, []float64{0}}}})
	md := reportOf(r).markdown("")
	wantText(t, md, "| redoubt: 100 | 0.40 | ≥ 0.5 | **missed** |", "| 3.00 s/GB |", "| 0.30 s (0.20 to 2.50) |  |  | ≤ 2 s | **missed** |", "**rate not reached**")
	if strings.Contains(md, "≥ 9") {
		t.Error("targets of the table without replication are held against replication")
	}
}

func TestFailedSectionKeepsTheOthers(t *testing.T) {
	o := options{dir: t.TempDir(), results: t.TempDir(), sections: []section{
		{"broken", "Broken", func(_ context.Context, _ options, r *results) error {
			r.addRow(row{Name: "early"}).add(1)
			r.addRow(row{Name: "late", Max: 1})
			return errors.New("no space\nand a long log")
		}},
		{"rootless", "Rootless", func(_ context.Context, _ options, r *results) error {
			r.skip(loopDirect, "it needs root")
			return nil
		}},
	}}
	if err := bench(t.Context(), o); err == nil {
		t.Error("the run succeeded")
	}
	files, err := filepath.Glob(filepath.Join(o.results, "*"))
	if err != nil || len(files) != 3 {
		t.Fatalf("saved %q, %v", files, err)
	}
	md, err := os.ReadFile(files[1])
	if err != nil {
		t.Fatal(err)
	}
	wantText(t, string(md), "**The section broken failed: no space**", "| early | 1.00 |", "| late |  | ≤ 1 | **not measured** |",
		"**The section rootless failed", "loop-direct was skipped: it needs root")
}

func TestParsePgbench(t *testing.T) {
	tps, progress, err := parsePgbench("progress: 1.0 s, 900.0 tps, lat 4.4 ms\nprogress: 3.0 s, 50.5 tps, lat 80 ms\ntps = 333.6 (without initial connection time)\n")
	if err != nil || tps != 333.6 || !slices.Equal(progress, []float64{900, 50.5, 50.5}) {
		t.Errorf("got %v, %v, %v", tps, progress, err)
	}
	if _, _, err := parsePgbench("tps = 0.0\n"); err == nil {
		t.Error("a run without transactions is accepted")
	}
}

// A journal in memory makes every flush free.
func TestMemoryIsNoDisk(t *testing.T) {
	for _, f := range []facts{{FileSystem: "ext2/ext3", JournalFS: "tmpfs"}, {FileSystem: "tmpfs"}} {
		if md := f.markdown(); !strings.Contains(md, "**In memory (tmpfs)") {
			t.Errorf("%+v is not marked:\n%s", f, md)
		}
	}
	if md := (facts{FileSystem: "xfs", JournalFS: "xfs"}).markdown(); strings.Contains(md, "memory (tmpfs)") {
		t.Errorf("a disk is marked:\n%s", md)
	}
}

func TestABusyMachineIsNamed(t *testing.T) {
	r := reportOf(sample())
	r.Machine.Busy = []string{"before round 2: 90 % of the processors in use"}
	if md := r.markdown(""); !strings.Contains(md, "**The machine was busy before round 2: 90 %") {
		t.Errorf("table:\n%s", md)
	}
}

func TestWritesAfterAFailoverAreComparedLikeWithLike(t *testing.T) {
	r := &results{Name: "failover", Subject: product, jobs: []job{{name: seqWrite, title: "j", targets: []goal{{cephCopies, 1}, {cephErasure, 1}, {cephJournal, 1}}}}}
	for rival, v := range map[string]float64{product: 10, hostless: 30, cephCopies + "/a": 20, cephErasure + "/a": 40, cephJournal + "/a": 5} {
		r.add(seqWrite, rival, measurement{IOPS: v})
	}
	rep := reportOf(r)
	wantText(t, rep.summary(), `| After a failover: 128 KiB sequential writes | 10 IOPS | ceph-copies: 20 | 0.50 | ≥ 1 | **missed** |
|  |  | ceph-journal: 5.00 | 2.00 | ≥ 1 | met |
| After a failover: 128 KiB sequential writes, without a host | 30 IOPS | ceph-copies: 20 | 1.50 | ≥ 1 | met |
`)
	if table := r.table(); strings.Contains(table, hostless) {
		t.Errorf("the site without a host is shown as a rival:\n%s", table)
	}
}
