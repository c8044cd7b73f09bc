package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

func TestEveryTestHasATier(t *testing.T) {
	tests, err := findTests("../..")
	if err != nil {
		t.Fatal(err)
	}
	if err := assignTiers(tests, tiers); err != nil {
		t.Fatal(err)
	}
	for _, name := range slices.Concat(raceScenarios, raceSlow) {
		if !slices.ContainsFunc(tests, func(x *test) bool { return runsUnderRace(x) && x.name == name }) {
			t.Errorf("the race test %s does not exist", name)
		}
	}
	for _, pkg := range racePackages {
		if _, err := os.Stat("../../" + pkg); err != nil {
			t.Errorf("a race package does not exist: %v", err)
		}
	}
}

func TestRuleThatMatchesNoFile(t *testing.T) {
	tree := fstest.MapFS{"README.md": {}, "vm/home/home.go": {}, "old/DESIGN.md": {}, "old/a_test.go": {}, "bin/redoubt": {}}
	for rule, valid := range map[string]bool{"README.md": true, "vm/": true, "vm/home/ho": true, "vm/away/": false, "old/": false, "bin/": false} {
		if err := checkRules(tree, []*group{{code: []string{"vm/", rule}}}); (err == nil) != valid {
			t.Errorf("the rule %s: got %v, want it valid: %v", rule, err, valid)
		}
	}
}

func TestMistakesInTheTable(t *testing.T) {
	for names, want := range map[string]string{
		"":               "systest TestA belongs to no tier",
		"TestA TestA":    "systest TestA is listed twice",
		"TestA TestGone": "systest TestGone, which does not exist",
	} {
		err := assignTiers([]*test{{pkg: systemTests, name: "TestA"}}, []*group{{tier: system, tests: map[string]string{systemTests: names}}})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", names, err, want)
		}
	}
}

func TestSizes(t *testing.T) {
	tests := []*test{{name: "unit", group: &group{tier: unit}}, {name: "system", group: &group{tier: system}}, {name: "platform", group: &group{tier: platform}}}
	for _, full := range []bool{false, true} {
		jobs, err := selectJobs(tests, []string{"unit", "system", "platform", "unit"}, full)
		want := []job{{test: tests[0], short: !full}, {test: tests[1], short: !full}, {test: tests[2]}}
		if err != nil || !slices.Equal(jobs, want) {
			t.Errorf("full=%v: got %#v, %v", full, jobs, err)
		}
	}
}

func TestRaceDetectorFollowsTheChange(t *testing.T) {
	for name, want := range map[string]bool{"TestChanged": true, "TestOfChangedCode": true, "TestOther": false, raceSlow[0]: false} {
		x := &test{pkg: "journal", name: name, file: name + "_test.go", group: &group{tier: unit}}
		if got := (change{"TestChanged_test.go", "TestOfChangedCode.go", raceSlow[0] + "_test.go"}).selectsUnderRace(x); got != want {
			t.Errorf("%s is selected: %v, want %v", name, got, want)
		}
	}
}

func TestPlatformTestsFollowTheChange(t *testing.T) {
	vm := &test{file: "systest/vmlife_test.go", group: &group{tier: platform, code: []string{"internal/vm/", "README.md"}}}
	for file, want := range map[string]bool{
		"internal/vm/home/keeper.go":      true,
		"systest/vmlife_test.go":          true,
		"README.md":                       true,
		"go.mod":                          true,
		"internal/vm/home/keeper_test.go": false,
		"internal/vm/DESIGN.md":           false,
		"journal/append.go":               false,
	} {
		if got := (change{file}).selects(vm); got != want {
			t.Errorf("a change of %s selects the test: %v, want %v", file, got, want)
		}
	}
}

func TestWhatEveryChangeSelects(t *testing.T) {
	for _, c := range []struct {
		group group
		want  bool
	}{
		{group{tier: system, always: true}, true},
		{group{tier: system, always: true, sample: "TestOther"}, false},
		{group{tier: system, code: []string{"journal/"}}, true},
		{group{tier: system, code: []string{"internal/relay/"}}, false},
		{group{tier: unit}, false},
		{group{tier: broken}, false},
		{group{tier: long, code: []string{"journal/"}}, false},
		{group{tier: bench, code: []string{"journal/"}}, false},
		{group{tier: proxmox, code: []string{"journal/"}}, false},
	} {
		if got := (change{"journal/append.go"}).selects(&test{name: "TestA", file: "systest/a_test.go", group: &c.group}); got != c.want {
			t.Errorf("%+v is selected: %v, want %v", c.group, got, c.want)
		}
	}
}

func TestWhatARealChangeSelects(t *testing.T) {
	tests, err := findTests("../..")
	if err == nil {
		err = assignTiers(tests, tiers)
	}
	if err == nil {
		tests, err = splitTests("../..", tests)
	}
	if err != nil {
		t.Fatal(err)
	}
	const replay = "TestSimulatorRegressions/"
	for _, c := range []struct{ file, selected, others string }{
		{"docs/guides/alerts.md", "TestCommandReferenceIsCurrent", "TestSplitBrain TestPlannedFailover " + replay + "locked.steps"},
		{"docs/emergency/failback.md", "TestFailoverRunbooks", "TestSplitBrain TestQuorumLostRunbook"},
		{"cmd/redoubt/points.go", "TestSplitBrain " + replay + "locked.steps", "TestChaos TestQemu " + replay + "compacted.steps"},
		{"cmd/redoubt/testdata/simulator/compacted.steps", replay + "compacted.steps", replay + "grown-twice.steps"},
		{"blockdev/read.go", "TestQemu TestFioVerifies TestPowerCut", "TestChaos"},
		{"journal/format.go", "TestPowerCut TestOverflowCostsNoPoint TestStoredHistory", "TestMove"},
		{"target/segment/log.go", "TestChaos TestRot TestStoredCompaction", "TestMove"},
		{"cluster/catalog/transitions.go", "TestChaos TestUnplannedFailovers TestWayBackSurvivesKills", "TestMove"},
		{"target/export/failover.go", "TestUnplannedFailovers TestProductionMovesUnderLoad TestWayBackSurvivesKills", "TestMove"},
		{"internal/vm/move/release.go", "TestMove", "TestMoveSurvivesKills"},
		{"systest/vmmove_test.go", "TestMove", "TestLifeOfAMachine"},
	} {
		selected := map[string]bool{}
		for _, x := range tests {
			selected[x.name] = selected[x.name] || change{c.file}.selects(x)
		}
		for want, names := range map[bool]string{true: c.selected, false: c.others} {
			for name := range strings.FieldsSeq(names) {
				if got, exists := selected[name]; got != want || !exists {
					t.Errorf("a change of %s selects %s: %v, want %v; the test exists: %v", c.file, name, got, want, exists)
				}
			}
		}
	}
}

func TestMistakesInASample(t *testing.T) {
	for sample, want := range map[string]string{"": "needs a sample", "TestA TestB": "needs a sample", "TestGone": "not in that group", "TestA": ""} {
		g := &group{tier: platform, sample: sample}
		err := checkSamples([]*test{{name: "TestA", group: g}, {name: "TestB", group: g}}, []*group{g})
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("the sample %q: got %v, want %q", sample, err, want)
		}
	}
}

func TestChangeIsReadFromGit(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip(err)
	}
	dir := t.TempDir()
	do := func(args ...string) {
		t.Helper()
		if _, err := git(dir, append([]string{"-c", "user.name=test", "-c", "user.email=test@example.com"}, args...)...); err != nil {
			t.Fatal(err)
		}
	}
	changed := func(base string, want ...string) {
		t.Helper()
		t.Setenv("BASE", base)
		if c, err := currentChange(dir); err != nil || !slices.Equal(c, want) {
			t.Errorf("BASE=%s: got %+v, %v; want the files %q", base, c, err, want)
		}
	}
	commit := func(at, file, text string) string {
		t.Helper()
		file = filepath.Join(dir, file)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
		t.Setenv("GIT_COMMITTER_DATE", "2026-01-05T"+at+":00Z")
		do("add", ".")
		do("commit", "--message", at)
		hash, err := git(dir, "rev-parse", "HEAD")
		if err != nil {
			t.Fatal(err)
		}
		return hash
	}
	do("init")
	release := commit("07:00", "first", "")
	commit("07:10", releasesFile, "# Releases\n0.1.0 0123abcd\n0.2.0 "+release+"\n")
	passed := commit("08:00", "vm.go", "")
	commit("15:00", "late", "")
	changed("HEAD~1", "late")
	changed("", "late", releasesFile, "vm.go") // A late, unrelated commit hides nothing.

	commit("15:10", passedFile, withChecksum(passed+"\n"))
	commit("23:00", "later", "")
	do("update-ref", "refs/remotes/origin/main", "HEAD~1") // It may never have passed.
	changed("", passedFile, "late", "later")

	dropped := commit("23:10", "dropped", "")
	do("reset", "--hard", "HEAD~1")
	for _, unusable := range []string{
		withChecksum(dropped + "\n"), "", withChecksum("HEAD\n"), passed + "\n", strings.Replace(withChecksum(release+"\n"), release, passed, 1),
		"<<<<<<< main\n" + withChecksum(passed+"\n") + "=======\n" + withChecksum(passed+"\n") + ">>>>>>> HEAD\n",
	} {
		commit("23:20", passedFile, unusable)
		changed("", passedFile, "late", "later", releasesFile, "vm.go")
	}

	const modules = "module m\n\ngo 1.26.0\n\nrequire (\n\ta.org/a v1.0.0\n\tb.org/b v1.0.0 // indirect\n)\n"
	base := commit("23:30", "go.mod", modules)
	changed("HEAD~1", "go.mod")
	for _, text := range []string{
		modules + "require c.org/c v1.0.0\n",
		strings.Replace(modules, "\tb.org/b v1.0.0 // indirect", "\tc.org/c v2.0.0\n)\nrequire (\n\tb.org/b v1.0.0", 1),
	} {
		commit("23:40", "go.mod", text)
		changed(base)
	}
	for _, text := range []string{
		strings.Replace(modules, "1.26.0", "1.26.1", 1),
		strings.Replace(modules, "b v1.0.0", "b v1.0.1", 1) + "require c.org/c v1.0.0\n",
		strings.Replace(modules, "\ta.org/a v1.0.0\n", "", 1),
		modules + "toolchain go1.27.0\n",
		modules + "replace (\n\ta.org/a => c.org/c v1.0.0\n)\n",
	} {
		commit("23:50", "go.mod", text)
		changed(base, "go.mod")
	}
}
