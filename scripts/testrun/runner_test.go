package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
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

const sampleTests = `package store

import (
	"fmt"
	"os"
	"syscall"
	"testing"
)

func TestPasses(t *testing.T) {
	if _, err := os.Stat("store_test.go"); err != nil || os.Getenv("REDOUBT_SEED") != "7" || testing.Short() {
		t.Fatal("wrong folder, seed or size")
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
	enterModule(t, map[string]string{
		"a/store/store_test.go": sampleTests,
		"b/store/store_test.go": "package store\nimport \"testing\"\nfunc TestSamePackageName(t *testing.T) {}\n",
	})
	tests, err := findTests(".")
	if err != nil {
		t.Fatal(err)
	}
	if err := assignTiers(tests, nil); err != nil {
		t.Fatal(err)
	}
	jobs, err := selectJobs(tests, "unit")
	if err != nil {
		t.Fatal(err)
	}
	r, err := newRunner(t.Context(), "7", false)
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(r.tempDir)
	if err := r.build(t.Context(), jobs); err != nil {
		t.Fatal(err)
	}

	always := []string{"the sum is wrong", "TestExitsEarly: the test did not run", "FuzzSeeds: exit status 1", "Example: exit status 1",
		"a/store TestLacksATool: fio is missing", "a/store TestPartly/xfs: mkfs.xfs is missing", "CPU  b/store: 1 tests", "Slowest tests:"}
	for strict, wanted := range map[bool][]string{
		false: {"\n3 passed, 4 failed, 2 skipped\n"},
		true:  {"\n2 passed, 6 failed, 1 skipped\n", "TestLacksATool may not be skipped in CI", "TestPartly/xfs may not be skipped in CI"},
	} {
		r.strict = strict
		var out strings.Builder
		report := newReport(&out, jobs)
		schedule(t.Context(), jobs, 4, func(j job) result { return r.run(t.Context(), j) }, report.add)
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
