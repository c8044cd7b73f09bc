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
	{tier: system, tests: map[string]string{"a": "TestSystem"}, always: true},
	{tier: platform, tests: map[string]string{"b": "TestPlatform"}, code: []string{"b/"}},
	{tier: platform, tests: map[string]string{"c": "TestOther"}, code: []string{"b/"}},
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
import ("os"; "syscall"; "testing"; "time")
func %s(t *testing.T) {
	log, _ := os.OpenFile(%q, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	log.WriteString(t.Name() + " ")
	if _, err := os.Stat(%q + "/" + t.Name()); err == nil { t.Fail() }
	if os.Getenv("STOP") == t.Name() { t.TempDir(); syscall.Kill(os.Getppid(), syscall.SIGINT); time.Sleep(time.Hour) }
	if os.Getenv("EDIT") != "" { os.WriteFile("edited", nil, 0o644) }
}`, name, r.log, r.faults)
	}
	enterModule(t, files)
	t.Setenv("BASE", "")
	// Without the times of earlier runs, the tests start in the order of their files.
	buildCache, err := exec.Command("go", "env", "GOCACHE").Output()
	r.must(err)
	t.Setenv("GOCACHE", strings.TrimSpace(string(buildCache)))
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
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
	r.runCommand("bash .ci/run "+args, failing, wantRan)
}

// runCommand is like run for any command, and returns its output.
func (r *ciRepository) runCommand(command, failing, wantRan string) string {
	r.Helper()
	fault := filepath.Join(r.faults, failing)
	if failing != "" {
		r.must(os.WriteFile(fault, nil, 0o644))
		defer os.Remove(fault)
	}
	r.must(os.WriteFile(r.log, nil, 0o644))
	out, err := exec.Command("sh", "-c", command).CombinedOutput()
	log, _ := os.ReadFile(r.log)
	ran := strings.Join(slices.Sorted(strings.FieldsSeq(string(log))), " ")
	if (err == nil) != (failing == "") || ran != wantRan {
		r.Fatalf("%s ran %q and returned %v; want %q, with the failure of %q:\n%s", command, ran, err, wantRan, failing, out)
	}
	return string(out)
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

	// A change of documents runs only the tests that name one, and is recorded too.
	r.commit("a/TestUnit_test.go", r.git("show", "HEAD:a/TestUnit_test.go")+"\nconst page = `README.md`\n")
	r.commit("a/more_test.go", "package x\nimport \"testing\"\nfunc TestMore(*testing.T) {}\n")
	r.run("", "", "TestSystem TestUnit")
	passed = r.commit("README.md", "text")
	r.run("", "TestUnit", "TestUnit")
	r.run("--continue", "", "TestUnit")
	if text, _ := os.ReadFile(passedFile); !strings.HasPrefix(string(text), passed+"\n1 tests passed\n") {
		t.Fatalf("after a change of documents, %s holds:\n%s", passedFile, text)
	}
}

func TestAllContinuesAndEndsWithATable(t *testing.T) {
	r := newCIRepository(t)
	t.Setenv("REDOUBT_SEED", "")
	r.commit("a/more_test.go", `package x
import ("os"; "testing")
func TestOfAnotherProcessor(t *testing.T) { t.Skip("not applicable: no VAES") }
func FuzzInput(f *testing.F) {
	f.Add(0)
	f.Fuzz(func(t *testing.T, n int) { if n != 0 && os.Getenv("BAD_INPUT") != "" { t.Fail() } })
}`)
	const all = "go run ./scripts/testrun -results bin/test-all-results -jobs 1 -fuzztime 1s all"
	want := func(out string, texts ...string) {
		t.Helper()
		for _, text := range texts {
			if !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
				t.Fatalf("the output lacks %q:\n%s", text, out)
			}
		}
	}
	seed := func(out string) string { return strings.Fields(out[strings.LastIndex(out, "REDOUBT_SEED="):])[0] }

	tmp := t.TempDir()
	first := r.runCommand("STOP=TestOther TMPDIR="+tmp+" "+all, "TestPlatform", "TestOther TestPlatform TestSystem TestUnit")
	want(first, "interrupted", "unit 2 0 1 0 system 1 0 0 0 platform 0 1 0 2 fuzz 0 0 0 1 total 3 1 1 3", "Still failing: b TestPlatform", "To continue")
	if left, _ := os.ReadDir(tmp); len(left) > 0 {
		t.Errorf("the stopped run left %v", left)
	}

	// Only generated inputs make the fuzz target fail. The file of that input does not void other results.
	out := r.runCommand("BAD_INPUT=1 "+all, "TestPlatform", "TestOther TestPlatform TestUnselected")
	want(out, "Failing input written", "platform 2 1 0 0 fuzz 0 1 0 0")

	// A fix repeats the tests that list its code, and a test whose own file has changed.
	r.git("rm", "a/TestUnit_test.go")
	r.commit("b/code", "fixed")
	r.commit("d/TestUnselected_test.go", r.git("show", "HEAD:d/TestUnselected_test.go")+"\n// changed\n")
	out = r.runCommand(all, "", "TestOther TestPlatform TestUnselected")
	want(out, "total 6 0 1 0", "a TestOfAnotherProcessor: no VAES", "after failing at", seed(first))

	// After a complete run, a new one begins. One that RUN has narrowed is not complete.
	if out = r.runCommand("make test-all RUN=TestSystem", "", "TestSystem"); seed(out) == seed(first) {
		t.Errorf("a new run has the former %s", seed(out))
	}
	r.runCommand("make test-all RUN='TestSystem|TestOther'", "", "TestOther")

	r.commit("c/code.go", "package x\n")
	r.runCommand("make test-all RUN='TestSystem|TestOther'", "", "TestOther")
}
