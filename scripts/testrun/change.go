package main

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

// change is the files that differ from the base commit. Nothing else decides what CI runs.
type change []string

// selects reports whether CI runs a test in addition to the unit tier.
func (c change) selects(t *test) bool {
	switch {
	case t.group.tier == unit || t.group.tier == long:
		return false
	case t.group.tier == system && t.group.code == nil:
		return true
	}
	return slices.ContainsFunc(c, func(file string) bool {
		covered := slices.ContainsFunc(t.group.code, func(prefix string) bool { return strings.HasPrefix(file, prefix) })
		return file == t.file || covered && !strings.HasSuffix(file, ".md") && !isPackageTest(file)
	})
}

// selectsUnderRace reports whether CI runs a test under the race detector: if it is in
// x_test.go, and that file or x.go changed.
func (c change) selectsUnderRace(t *test) bool {
	changed := slices.Contains(c, t.file) || slices.Contains(c, strings.TrimSuffix(t.file, "_test.go")+".go")
	return changed && runsUnderRace(t) && !slices.Contains(raceSlow, t.name)
}

func isPackageTest(file string) bool {
	return strings.HasSuffix(file, "_test.go") && !strings.HasPrefix(file, systemTests+"/")
}

// currentChange compares the working tree at dir with the commit that BASE names.
func currentChange(dir string) (change, error) {
	base := os.Getenv("BASE")
	if base == "" {
		var err error
		if base, err = defaultBase(dir); err != nil {
			return nil, err
		}
	}
	files, err := git(dir, "diff", "--name-only", "--no-renames", "-z", base, "--")
	if err != nil {
		return nil, err
	}
	c := strings.FieldsFunc(files, func(r rune) bool { return r == 0 })
	fmt.Printf("%d files differ from %.12s\n", len(c), base)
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
