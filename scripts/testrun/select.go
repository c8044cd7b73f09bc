package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
)

// job is one run of a test.
type job struct {
	*test
	race  bool // under the race detector
	fuzz  bool // with generated inputs
	short bool // with -short, at its small size
}

// id is what the table and the -run flag call a test.
func (t *test) id() string { return t.pkg + " " + t.name }

func (j job) String() string { return j.id() + j.suffix() }

// label names the job's package and how it is built.
func (j job) label() string { return j.pkg + j.suffix() }

func (j job) suffix() string {
	if j.race || j.fuzz {
		return " (" + j.kind() + ")"
	}
	return ""
}

// kind is the target that runs the job: its tier, "race" or "fuzz".
func (j job) kind() string {
	switch {
	case j.race:
		return "race"
	case j.fuzz:
		return "fuzz"
	}
	return string(j.group.tier)
}

// assignTiers gives each test its group. A package test that the table does not name
// is in the unit tier; a system test must be named. Names that match no test, or
// that stand in two groups, are errors too.
func assignTiers(tests []*test, table []*group) error {
	var errs []error
	named := map[string]*group{}
	for _, g := range table {
		for pkg, names := range g.tests {
			for name := range strings.FieldsSeq(names) {
				if named[pkg+" "+name] != nil {
					errs = append(errs, fmt.Errorf("%s %s is listed twice in %s", pkg, name, tableFile))
				}
				named[pkg+" "+name] = g
			}
		}
	}
	packageTests := &group{name: "Package tests", tier: unit}
	for _, t := range tests {
		key := t.id()
		t.group = named[key]
		delete(named, key)
		switch {
		case t.group != nil:
		case t.pkg == systemTests:
			errs = append(errs, fmt.Errorf("%s belongs to no tier: add it to %s, or to scenarios.go beside it", key, tableFile))
		default:
			t.group = packageTests
		}
	}
	for key := range named {
		errs = append(errs, fmt.Errorf("%s lists %s, which does not exist", tableFile, key))
	}
	return errors.Join(errs...)
}

// splitTests replaces each test that has a subtest per file by those subtests, so that they
// run side by side, each with its own time limit.
func splitTests(root string, tests []*test) ([]*test, error) {
	var split []*test
	for _, t := range tests {
		if t.group.subtests == "" {
			split = append(split, t)
			continue
		}
		files, err := fs.Glob(os.DirFS(root), path.Join(t.pkg, t.group.subtests))
		if err != nil || len(files) == 0 {
			return nil, fmt.Errorf("%s: no file matches %s", t.id(), t.group.subtests)
		}
		for _, file := range files {
			split = append(split, &test{pkg: t.pkg, file: file, name: t.name + "/" + path.Base(file), group: t.group})
		}
	}
	return split, nil
}

// checkSamples fails for a sample that names a test outside its group, and for a platform group
// whose code would select more than one test.
func checkSamples(tests []*test, table []*group) error {
	sampled := map[*group]int{}
	for _, t := range tests {
		if t.inSample() {
			sampled[t.group]++
		}
	}
	var errs []error
	for _, g := range table {
		if g.sample != "" && sampled[g] != len(strings.Fields(g.sample)) {
			errs = append(errs, fmt.Errorf("the sample of %q in %s names a test that is not in that group", g.name, tableFile))
		}
		if g.tier == platform && sampled[g] > 1 {
			errs = append(errs, fmt.Errorf("the platform group %q in %s needs a sample of one test", g.name, tableFile))
		}
	}
	return errors.Join(errs...)
}

// selectJobs returns what the targets run. Unless full is set, unit and system tests run at
// their small sizes. The other tiers have only one size, and some skip with -short.
func selectJobs(tests []*test, targets []string, full bool) ([]job, error) {
	var jobs []job
	plain, race, fuzz := job{}, job{race: true}, job{fuzz: true}
	add := func(j job, wanted func(*test) bool) {
		for _, t := range tests {
			j.test, j.short = t, j.race || !full && t.hasSmallSize()
			if wanted(t) && !slices.Contains(jobs, j) {
				jobs = append(jobs, j)
			}
		}
	}
	for _, target := range targets {
		switch target {
		case "unit", "system", "platform", "broken", "long", "proxmox":
			add(plain, func(t *test) bool { return t.group.tier == tier(target) })
		case "race":
			add(race, func(t *test) bool { return runsUnderRace(t) && !slices.Contains(raceSlow, t.name) })
		case "fuzz":
			add(fuzz, isFuzzTarget)
		case "all":
			add(plain, func(t *test) bool { return t.group.tier != proxmox && t.group.tier != bench })
			add(race, runsUnderRace)
			add(fuzz, isFuzzTarget)
		case "changed":
			c, err := currentChange(".")
			if err != nil {
				return nil, err
			}
			add(plain, c.selects)
			add(race, c.selectsUnderRace)
		default:
			return nil, fmt.Errorf("unknown target %q", target)
		}
	}
	return jobs, nil
}

func (t *test) hasSmallSize() bool { return t.group.tier == unit || t.group.tier == system }

func isFuzzTarget(t *test) bool { return strings.HasPrefix(t.name, "Fuzz") }

func runsUnderRace(t *test) bool {
	if t.pkg == systemTests {
		return slices.Contains(raceScenarios, t.name)
	}
	inRacePackage := slices.ContainsFunc(racePackages, func(p string) bool { return t.pkg == p || strings.HasPrefix(t.pkg, p+"/") })
	return inRacePackage && !slices.Contains(raceExempt, t.name) && t.hasSmallSize()
}
