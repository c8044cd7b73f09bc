package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// job is one run of a test.
type job struct {
	*test
	race bool // under the race detector, and with -short
}

// id is what the table and the -run flag call a test.
func (t *test) id() string { return t.pkg + " " + t.name }

func (j job) String() string { return j.id() + j.suffix() }

// label names the job's package and how it is built.
func (j job) label() string { return j.pkg + j.suffix() }

func (j job) suffix() string {
	if j.race {
		return " (race)"
	}
	return ""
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
	packageTests := &group{tier: unit}
	for _, t := range tests {
		key := t.id()
		t.group = named[key]
		delete(named, key)
		switch {
		case t.group != nil:
		case t.pkg == systemTests:
			errs = append(errs, fmt.Errorf("%s belongs to no tier: add it to %s", key, tableFile))
		default:
			t.group = packageTests
		}
	}
	for key := range named {
		errs = append(errs, fmt.Errorf("%s lists %s, which does not exist", tableFile, key))
	}
	return errors.Join(errs...)
}

// selectJobs returns what a target runs.
func selectJobs(tests []*test, target string) ([]job, error) {
	var jobs []job
	add := func(race bool, wanted func(*test) bool) {
		for _, t := range tests {
			if wanted(t) {
				jobs = append(jobs, job{t, race})
			}
		}
	}
	switch target {
	case "unit", "system", "platform", "broken", "long":
		add(false, func(t *test) bool { return t.group.tier == tier(target) })
	case "race":
		add(true, func(t *test) bool { return runsUnderRace(t) && !slices.Contains(raceSlow, t.name) })
	case "all":
		add(false, func(*test) bool { return true })
		add(true, runsUnderRace)
	case "share":
		c, err := currentChange(".")
		if err != nil {
			return nil, err
		}
		share, raceShare := c.share(tests), c.raceShare(tests)
		add(false, func(t *test) bool { return slices.Contains(share, t) })
		add(true, func(t *test) bool { return slices.Contains(raceShare, t) })
	default:
		return nil, fmt.Errorf("unknown target %q", target)
	}
	return jobs, nil
}

func runsUnderRace(t *test) bool {
	if t.pkg == systemTests {
		return slices.Contains(raceScenarios, t.name)
	}
	inRacePackage := slices.ContainsFunc(racePackages, func(p string) bool { return t.pkg == p || strings.HasPrefix(t.pkg, p+"/") })
	return inRacePackage && !slices.Contains(raceExempt, t.name) && (t.group.tier == unit || t.group.tier == system)
}
