package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// ciRepository is a small git repository with the real .ci/run, Makefile and test runner. Each of its
// tests logs its name, and fails while a file of that name is in the folder "faults".
type ciRepository struct {
	*testing.T
	faults, log string
}

const ciTiers = `
var tiers = []*group{
	{tier: system, tests: map[string]string{"a": "TestSystem"}},
	{tier: platform, tests: map[string]string{"b": "TestPlatform", "c": "TestOther"}, code: []string{"b/"}},
	{tier: platform, tests: map[string]string{"d": "TestUnselected"}, code: []string{"d/"}},
}`

func newCIRepository(t *testing.T) *ciRepository {
	r := &ciRepository{T: t, faults: t.TempDir(), log: filepath.Join(t.TempDir(), "log")}
	files := map[string]string{".gitignore": "bin\n", "scripts/deps.sh": "", "b/code": "", "d/code": ""}
	sources, _ := filepath.Glob("*.go")
	for _, name := range append(slices.DeleteFunc(sources, isPackageTest), "../../.ci/run", "../../Makefile") {
		text, err := os.ReadFile(name)
		r.must(err)
		files[filepath.Join("scripts/testrun", name)] = string(text)
	}
	files["Makefile"] += "build:\n\tmkdir -p bin\nlint demo:\n\ttrue\n"
	types, _, _ := strings.Cut(files[tableFile], "var tiers =")
	files[tableFile] = types + ciTiers
	for _, test := range []string{"a TestUnit", "a TestSystem", "b TestPlatform", "c TestOther", "d TestUnselected"} {
		pkg, name, _ := strings.Cut(test, " ")
		files[pkg+"/"+name+"_test.go"] = fmt.Sprintf(`package x
import ("os"; "testing")
func %s(t *testing.T) {
	log, _ := os.OpenFile(%q, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	log.WriteString(t.Name() + " ")
	if _, err := os.Stat(%q + "/" + t.Name()); err == nil { t.Fail() }
	if os.Getenv("EDIT") != "" { os.WriteFile("edited", nil, 0o644) }
}`, name, r.log, r.faults)
	}
	enterModule(t, files)
	t.Setenv("BASE", "")
	r.git("init")
	r.commit(releasesFile, "0.1.0 "+r.commit("first", "")+"\n")
	return r
}

func (r *ciRepository) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *ciRepository) git(args ...string) string {
	r.Helper()
	out, err := git(".", append([]string{"-c", "user.name=test", "-c", "user.email=test@example.com"}, args...)...)
	r.must(err)
	return out
}

func (r *ciRepository) commit(file, text string) string {
	r.must(os.WriteFile(file, []byte(text), 0o644))
	r.git("add", ".")
	r.git("commit", "--message", file)
	return r.git("rev-parse", "HEAD")
}

// run runs .ci/run while one test fails, or none, and checks which tests ran.
func (r *ciRepository) run(args, failing, wantRan string) {
	r.Helper()
	fault := filepath.Join(r.faults, failing)
	if failing != "" {
		r.must(os.WriteFile(fault, nil, 0o644))
		defer os.Remove(fault)
	}
	r.must(os.WriteFile(r.log, nil, 0o644))
	out, err := exec.Command("bash", strings.Fields(".ci/run "+args)...).CombinedOutput()
	log, _ := os.ReadFile(r.log)
	ran := strings.Join(slices.Sorted(strings.FieldsSeq(string(log))), " ")
	if (err == nil) != (failing == "") || ran != wantRan {
		r.Fatalf(".ci/run %s ran %q and returned %v; want %q, with the failure of %q:\n%s", args, ran, err, wantRan, failing, out)
	}
}

func (r *ciRepository) wantNothingRecorded() {
	r.Helper()
	if text, err := os.ReadFile(passedFile); !errors.Is(err, fs.ErrNotExist) {
		r.Fatalf("%s exists: %s", passedFile, text)
	}
}

func TestCIRecordsOnlyWhatHasPassed(t *testing.T) {
	r := newCIRepository(t)
	r.commit("b/code", "1")
	r.run("", "TestPlatform", "TestOther TestPlatform TestSystem TestUnit")
	r.wantNothingRecorded()
	r.run("--continue", "TestPlatform", "TestPlatform")
	r.wantNothingRecorded()

	// A base that hides the failed test does not get the commit recorded.
	t.Setenv("BASE", "HEAD")
	r.run("--continue", "", "")
	r.wantNothingRecorded()
	t.Setenv("BASE", "")

	// Neither does a run that leaves it out, nor a pass with an uncommitted fix.
	r.commit("Makefile", "build lint demo test test-changed:\n\ttrue\n")
	if out, err := exec.Command("bash", ".ci/run", "--continue").CombinedOutput(); err == nil {
		t.Fatalf("a run without tests passed:\n%s", out)
	}
	r.git("reset", "--hard", "HEAD~1")
	r.wantNothingRecorded()
	r.must(os.WriteFile("b/code", []byte("2"), 0o644))
	r.run("--continue", "", "TestOther TestPlatform TestSystem TestUnit")
	r.wantNothingRecorded()

	r.git("checkout", ".")
	t.Setenv("EDIT", "1") // The tree changes during the run, and is then restored.
	r.run("", "", "TestOther TestPlatform TestSystem TestUnit")
	t.Setenv("EDIT", "")
	r.git("clean", "--force")
	r.run("--continue", "TestPlatform", "TestOther TestPlatform TestSystem TestUnit")
	r.wantNothingRecorded()

	// A later commit repeats the tests that it selects, even if they have passed.
	failed := r.commit("b/code", "2")
	r.run("--continue", "TestPlatform", "TestOther TestPlatform TestSystem TestUnit")
	passed := r.commit("d/code", "1")
	r.run("--continue", "TestUnselected", "TestPlatform TestSystem TestUnit TestUnselected")
	r.wantNothingRecorded()
	r.run("--continue", "", "TestUnselected")

	text, err := os.ReadFile(passedFile)
	r.must(err)
	want := passed + "\n5 tests passed\n" +
		"passed only when repeated, after failing at " + failed[:12] + ": b TestPlatform\n" +
		"passed only when repeated, without a change: d TestUnselected\n"
	if string(text) != withChecksum(want) {
		t.Fatalf("%s holds:\n%s\nwant:\n%s", passedFile, text, want)
	}

	r.commit(passedFile, string(text))
	r.run("", "TestSystem", "TestSystem TestUnit")
	r.run("", "", "TestSystem TestUnit") // Without --continue, earlier passes do not count.
}
