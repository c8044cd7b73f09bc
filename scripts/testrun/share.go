package main

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"
)

// rotation is the number of shares into which CI divides the platform tests and
// the broken builds.
const rotation = 10

// raceRotation is the same for the tests that run under the race detector.
const raceRotation = 4

// change is what CI tests.
type change struct {
	files  []string // that differ from the base
	number int      // of commits up to HEAD; it chooses the rotating share
}

// share returns the platform tests whose code the change touches, and this commit's
// turn of the other platform tests and of the broken builds.
func (c change) share(tests []*test) []*test {
	var share []*test
	seen := map[tier]int{}
	for _, t := range tests {
		if t.group.tier != platform && t.group.tier != broken {
			continue
		}
		hasTurn := seen[t.group.tier]%rotation == c.number%rotation
		seen[t.group.tier]++
		if hasTurn || t.group.tier == platform && c.touches(t) {
			share = append(share, t)
		}
	}
	return share
}

// raceShare returns the tests that CI runs under the race detector: those whose file
// changed, and this commit's turn of the others. Slow tests run only in their turn.
func (c change) raceShare(tests []*test) []*test {
	var share []*test
	seen := 0
	for _, t := range tests {
		if !runsUnderRace(t) {
			continue
		}
		chosen := seen%raceRotation == c.number%raceRotation || slices.Contains(c.files, t.file)
		if i := slices.Index(raceSlow, t.name); i >= 0 {
			chosen = i == c.number%len(raceSlow)
		}
		seen++
		if chosen {
			share = append(share, t)
		}
	}
	return share
}

func (c change) touches(t *test) bool {
	return slices.ContainsFunc(c.files, func(file string) bool {
		covered := slices.ContainsFunc(t.group.code, func(prefix string) bool { return strings.HasPrefix(file, prefix) })
		return file == t.file || covered && !strings.HasSuffix(file, ".md") && !isPackageTest(file)
	})
}

func isPackageTest(file string) bool {
	return strings.HasSuffix(file, "_test.go") && !strings.HasPrefix(file, systemTests+"/")
}

// currentChange compares the working tree at dir with the commit that BASE names.
func currentChange(dir string) (change, error) {
	count, err := git(dir, "rev-list", "--count", "HEAD")
	if err != nil {
		return change{}, err
	}
	var c change
	if c.number, err = strconv.Atoi(count); err != nil {
		return change{}, err
	}
	base := os.Getenv("BASE")
	if base == "" {
		if base, err = defaultBase(dir); err != nil {
			return change{}, err
		}
	}
	files, err := git(dir, "diff", "--name-only", "--no-renames", "-z", base, "--")
	if err != nil {
		return change{}, err
	}
	c.files = strings.FieldsFunc(files, func(r rune) bool { return r == 0 })
	fmt.Printf("%d files differ from %.12s; share %d of %d\n", len(c.files), base, c.number%rotation+1, rotation)
	return c, nil
}

// sameChange is the longest pause between two commits of one change.
const sameChange = time.Hour

// defaultBase is the commit at which HEAD left origin/main. On main itself nothing
// records where a change began, so it is the last commit before a pause.
func defaultBase(dir string) (string, error) {
	commits, err := git(dir, "log", "--first-parent", "--format=%H %ct")
	if err != nil {
		return "", err
	}
	if fork, err := git(dir, "merge-base", "HEAD", "origin/main"); err == nil && !strings.HasPrefix(commits, fork) {
		return fork, nil
	}
	var hash string
	var next time.Time
	for line := range strings.Lines(commits) {
		var seconds int64
		if _, err := fmt.Sscan(line, &hash, &seconds); err != nil {
			return "", fmt.Errorf("git log: %w", err)
		}
		at := time.Unix(seconds, 0)
		if next.Sub(at) > sameChange {
			break
		}
		next = at
	}
	return hash, nil
}

func git(dir string, args ...string) (string, error) {
	cmd := exec.Command("git", args...)
	var stderr strings.Builder
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(stderr.String()))
	}
	return strings.TrimSpace(string(out)), nil
}
