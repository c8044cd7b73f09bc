package main

import (
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// enterModule writes a module with these files and makes it the current folder.
func enterModule(t *testing.T, files map[string]string) {
	t.Helper()
	t.Chdir(t.TempDir())
	files["go.mod"] = "module example.com/sample\n\ngo 1.26\n"
	for name, text := range files {
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// prepare builds the unit tier of the module in the current folder.
func prepare(t *testing.T, table []*group, cover bool) (*runner, []job) {
	t.Helper()
	tests, err := findTests(".")
	if err != nil {
		t.Fatal(err)
	}
	if err := assignTiers(tests, table); err != nil {
		t.Fatal(err)
	}
	if tests, err = splitTests(".", tests); err != nil {
		t.Fatal(err)
	}
	jobs, err := selectJobs(tests, []string{"unit"}, false)
	if err != nil {
		t.Fatal(err)
	}
	r, err := newRunner(t.Context(), "7", false)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.close)
	r.cover = cover
	if err := r.build(t.Context(), jobs); err != nil {
		t.Fatal(err)
	}
	return r, jobs
}

const sampleTests = `package store

import (
	"fmt"
	"os"
	"syscall"
	"testing"
)

func TestPasses(t *testing.T) {
	if _, err := os.Stat("store_test.go"); err != nil || os.Getenv("REDOUBT_SEED") != "7" || !testing.Short() {
		t.Fatal("wrong folder, seed or size")
	}
	if os.Getenv("NOTIFY_SOCKET") != "" {
		t.Fatal("the test sees the service manager")
	}
}
func TestFails(t *testing.T)         { t.Fatal("the sum is wrong") }
func TestExitsEarly(t *testing.T)    { syscall.Exit(0) }
func TestLacksATool(t *testing.T)    { t.Log("looking"); t.Skip("fio is missing") }
func TestNotApplicable(t *testing.T) {
	t.Cleanup(func() { t.Log("cleaned up") })
	t.Skip("not applicable: no such kernel")
}
func TestPartly(t *testing.T) {
	t.Run("xfs", func(t *testing.T) { t.Skip("mkfs.xfs is missing") })
	t.Run("ext4", func(t *testing.T) { t.Log("not applicable: this is another subtest") })
}
func FuzzSeeds(f *testing.F) { f.Add(1); f.Fuzz(func(t *testing.T, n int) { t.Fatal("bad seed") }) }
func Example() {
	fmt.Println(1)
	// Output: 2
}
func Example_withoutOutput() {}
func Testify()               {}
`

func TestRunOfARealModule(t *testing.T) {
	t.Setenv("NOTIFY_SOCKET", "/nonexistent")
	enterModule(t, map[string]string{
		"a/store/store_test.go": sampleTests,
		"b/store/store_test.go": "package store\nimport \"testing\"\nfunc TestSamePackageName(t *testing.T) {}\n",
	})
	r, jobs := prepare(t, nil, false)
	always := []string{"the sum is wrong", "TestExitsEarly: the test did not run", "FuzzSeeds: exit status 1", "Example: exit status 1",
		"a/store TestLacksATool: fio is missing", "a/store TestPartly/xfs: mkfs.xfs is missing", "CPU  b/store: 1 tests", "Slowest tests:"}
	for strict, wanted := range map[bool][]string{
		false: {"\n3 passed, 4 failed, 2 skipped\n"},
		true:  {"\n2 passed, 6 failed, 1 skipped\n", "TestLacksATool may not be skipped in CI", "TestPartly/xfs may not be skipped in CI"},
	} {
		r.strict = strict
		var out strings.Builder
		report := newReport(&out, jobs)
		schedule(t.Context(), jobs, 4, new(cpuMeter).idleShare, func(j job) result { return r.run(t.Context(), j) }, report.add)
		if report.finish(time.Second) {
			t.Error("a run with failures counts as passed")
		}
		for _, want := range append(wanted, always...) {
			if !strings.Contains(out.String(), want) {
				t.Errorf("strict=%v: the report lacks %q:\n%s", strict, want, &out)
			}
		}
	}
}

func TestSummarySaysWhereATestHung(t *testing.T) {
	enterModule(t, map[string]string{"a/a_test.go": "package a\nimport (\"testing\"; \"time\")\nfunc TestHangs(t *testing.T) { time.Sleep(time.Hour) }\n"})
	r, jobs := prepare(t, []*group{{tier: unit, tests: map[string]string{"a": "TestHangs"}, timeout: 5 * time.Second}}, false)
	var out strings.Builder
	report := newReport(&out, jobs)
	report.add(r.run(t.Context(), jobs[0]))
	if report.finish(time.Second) || !strings.Contains(out.String(), "timed out at a_test.go:3") {
		t.Errorf("the summary does not name the line:\n%s", &out)
	}
}

func TestSubtestsRunOneByOne(t *testing.T) {
	enterModule(t, map[string]string{
		"a/a.in": "", "a/a+b.in": "", "a/unread.in": "",
		"a/a_test.go": `package a
import "testing"
func TestFiles(t *testing.T) {
	t.Run("a.in", func(t *testing.T) {})
	t.Run("a+b.in", func(t *testing.T) { t.Fail() })
}`,
	})
	r, jobs := prepare(t, []*group{{tier: unit, tests: map[string]string{"a": "TestFiles"}, subtests: "*.in"}}, false)
	got := map[string]string{}
	for _, j := range jobs {
		got[j.name] = r.run(t.Context(), j).failure
	}
	want := map[string]string{"TestFiles/a.in": "", "TestFiles/a+b.in": "exit status 1", "TestFiles/unread.in": "the test did not run"}
	if !maps.Equal(got, want) {
		t.Errorf("got the failures %q, want %q", got, want)
	}
}

// The daemon has the real cover.go, and is killed when it has saved its counters.
func TestCoverageIncludesKilledDaemons(t *testing.T) {
	saver, err := os.ReadFile("../../cmd/redoubtd/cover.go")
	if err != nil {
		t.Fatal(err)
	}
	enterModule(t, map[string]string{
		"lib/lib.go":            "package lib\nfunc A() { print() }\nfunc B() { print() }\nfunc C() { print() }\nfunc D() { print() }\n",
		"lib/lib_test.go":       "package lib\nimport \"testing\"\nfunc TestA(*testing.T) { A() }\n",
		"cmd/redoubt/main.go":   "package main\nimport \"example.com/sample/lib\"\nfunc main() { lib.B() }\n",
		"cmd/redoubtd/main.go":  "package main\nimport \"example.com/sample/lib\"\nvar _ = func() int { lib.C(); return 0 }()\nfunc main() { select {} }\n",
		"cmd/redoubtd/cover.go": string(saver),
		"systest/site_test.go": `package systest
import ("os"; "os/exec"; "path/filepath"; "testing"; "time")
func TestSite(t *testing.T) {
	daemon := exec.Command(os.Getenv("REDOUBT_TEST_PROGRAMS") + "/redoubtd")
	if err := daemon.Start(); err != nil { t.Fatal(err) }
	for saved := []string{}; len(saved) == 0; time.Sleep(10 * time.Millisecond) {
		saved, _ = filepath.Glob(os.Getenv("GOCOVERDIR") + "/covcounters*")
	}
	daemon.Process.Kill()
	if err := exec.Command(os.Getenv("REDOUBT_TEST_PROGRAMS") + "/redoubt").Run(); err != nil { t.Fatal(err) }
}`,
	})
	r, jobs := prepare(t, []*group{{tier: unit, tests: map[string]string{systemTests: "TestSite"}, timeout: time.Minute}}, true)
	for _, j := range jobs {
		if res := r.run(t.Context(), j); res.failure != "" {
			t.Fatalf("%s: %s\n%s", j, res.failure, res.output)
		}
	}
	var out strings.Builder
	if err := r.printCoverage(t.Context(), &out); err != nil {
		t.Fatal(err)
	}
	if want := "4 25.0 % 75.0 % lib"; !strings.Contains(strings.Join(strings.Fields(out.String()), " "), want) {
		t.Errorf("want the row %q in:\n%s", want, &out)
	}
}

// Long tests that wait leave the cores idle, so the scheduler starts further jobs, but no further long ones.
func TestLongTestsGetACoreEach(t *testing.T) {
	cores := runtime.GOMAXPROCS(0)
	longJob, unitJob := job{test: &test{group: &group{tier: long}}}, job{test: &test{group: &group{tier: unit}}}
	jobs := append(slices.Repeat([]job{longJob}, cores+1), unitJob)
	synctest.Test(t, func(t *testing.T) {
		unitRan := make(chan struct{})
		var startedLong atomic.Int32
		run := func(j job) result {
			if j == unitJob {
				if n := startedLong.Load(); int(n) != cores {
					t.Errorf("%d long tests have started on %d cores", n, cores)
				}
				close(unitRan)
			} else {
				startedLong.Add(1)
				<-unitRan
			}
			return result{job: j}
		}
		schedule(t.Context(), jobs, 4*cores, func() float64 { return 1 }, run, func(result) {})
		if n := startedLong.Load(); int(n) != cores+1 {
			t.Errorf("%d of %d long tests ran", n, cores+1)
		}
	})
}

func TestHiddenTestIsAnError(t *testing.T) {
	const hidden, tag = "package a\nimport \"testing\"\nfunc TestHidden(t *testing.T) {}\n", "//go:build slow\n\n"
	for name, files := range map[string]map[string]string{
		"one file":      {"a/a.go": "package a\n", "a/a_test.go": tag + hidden},
		"whole package": {"a/a_test.go": tag + hidden},
		"nested module": {"a/go.mod": "module example.com/a\n", "a/a_test.go": hidden},
	} {
		t.Run(name, func(t *testing.T) {
			enterModule(t, files)
			if _, err := findTests("."); err == nil || !strings.Contains(err.Error(), "TestHidden in a/a_test.go belongs to no tier") {
				t.Fatalf("got %v", err)
			}
		})
	}
}
