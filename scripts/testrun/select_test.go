package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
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
	paths := slices.Clone(racePackages)
	for _, g := range tiers {
		paths = append(paths, g.code...)
	}
	for _, prefix := range paths {
		if found, _ := filepath.Glob("../../" + prefix + "*"); len(found) == 0 {
			t.Errorf("%s names the path %s, which does not exist", tableFile, prefix)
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

func TestRotationRunsEachTestOnce(t *testing.T) {
	var tests []*test
	for i := range 37 {
		tests = append(tests, &test{name: fmt.Sprint(i), group: &group{tier: []tier{platform, platform, broken, system}[i%4]}})
	}
	runs := map[*test]int{}
	for number := range rotation {
		for _, x := range (change{number: 1000 + number}).share(tests) {
			runs[x]++
		}
	}
	for _, x := range tests {
		if want := map[tier]int{platform: 1, broken: 1}[x.group.tier]; runs[x] != want {
			t.Errorf("%s test %s ran %d times, want %d", x.group.tier, x.name, runs[x], want)
		}
	}
}

func TestRaceShareRotatesAndFollowsTheChange(t *testing.T) {
	var tests []*test
	for _, name := range append([]string{"TestChanged", "TestA", "TestB", "TestC", "TestD", "TestE"}, raceSlow...) {
		tests = append(tests, &test{pkg: "journal", name: name, file: name + ".go", group: &group{tier: unit}})
	}
	commits := raceRotation * len(raceSlow)
	runs := map[string]int{}
	for number := range commits {
		for _, x := range (change{number: number, files: []string{"TestChanged.go", raceSlow[0] + ".go"}}).raceShare(tests) {
			runs[x.name]++
		}
	}
	for _, x := range tests {
		want := commits / raceRotation
		if x.name == "TestChanged" {
			want = commits
		} else if slices.Contains(raceSlow, x.name) {
			want = commits / len(raceSlow)
		}
		if runs[x.name] != want {
			t.Errorf("%s ran in %d of %d commits, want %d", x.name, runs[x.name], commits, want)
		}
	}
}

func TestShareFollowsTheChange(t *testing.T) {
	vm := &test{file: "systest/vmlife_test.go", group: &group{tier: platform, code: []string{"internal/vm/"}}}
	for file, want := range map[string]bool{
		"internal/vm/home/keeper.go":      true,
		"systest/vmlife_test.go":          true,
		"internal/vm/home/keeper_test.go": false,
		"internal/vm/DESIGN.md":           false,
		"journal/append.go":               false,
	} {
		if got := len(change{files: []string{file}, number: 1}.share([]*test{vm})) == 1; got != want {
			t.Errorf("a change of %s selects the test: %v, want %v", file, got, want)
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
		if c, err := currentChange(dir); err != nil || !slices.Equal(c.files, want) || c.number != 4 {
			t.Errorf("BASE=%s: got %+v, %v; want the files %q", base, c, err, want)
		}
	}
	do("init")
	for i, at := range []string{"08:00", "08:10", "15:00", "15:40"} {
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprint("file ", i)), nil, 0o644); err != nil {
			t.Fatal(err)
		}
		t.Setenv("GIT_COMMITTER_DATE", "2026-01-05T"+at+":00Z")
		do("add", ".")
		do("commit", "--message", at)
	}
	changed("HEAD~1", "file 3")
	changed("", "file 2", "file 3")
	do("update-ref", "refs/remotes/origin/main", "HEAD")
	changed("", "file 2", "file 3")
	do("update-ref", "refs/remotes/origin/main", "HEAD~3")
	changed("", "file 1", "file 2", "file 3")
}
