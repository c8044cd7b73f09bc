package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/url"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// coverFlags count the statements of the whole module in every test binary and program.
// The tag adds cmd/redoubtd/cover.go, which needs the atomic mode.
var coverFlags = []string{"-cover", "-covermode=atomic", "-coverpkg=./...", "-tags=cover"}

// countersOf returns the folder of the counters from the tests of a package.
func (r *runner) countersOf(pkg string) string {
	return filepath.Join(r.tempDir, "counters", "of-"+url.PathEscape(pkg))
}

// countCoverage makes a test, and the programs that it starts, write their counters. The caller
// calls collect after the test. Each test gets a new folder, because a test binary ends by reading
// all counters that it finds there.
func (r *runner) countCoverage(cmd *exec.Cmd, pkg string) (collect func() error, _ error) {
	dir, err := os.MkdirTemp(r.tempDir, "test")
	if err != nil {
		return nil, err
	}
	cmd.Args, cmd.Env = append(cmd.Args, "-test.gocoverdir="+dir), append(cmd.Env, "GOCOVERDIR="+dir)
	return func() error {
		files, err := filepath.Glob(filepath.Join(dir, "cov*"))
		err = errors.Join(err, os.MkdirAll(r.countersOf(pkg), 0o755))
		for _, file := range files {
			err = errors.Join(err, os.Rename(file, filepath.Join(r.countersOf(pkg), filepath.Base(file))))
		}
		return err
	}, nil
}

// printCoverage prints, for each package, the share of its statements that its own tests ran and
// that all tests ran. It leaves the merged profile in r.dir.
func (r *runner) printCoverage(ctx context.Context, w io.Writer) error {
	dirs, err := filepath.Glob(filepath.Join(r.tempDir, "counters", "*"))
	if err != nil {
		return err
	}
	profile := filepath.Join(r.dir, "cover.out")
	all, err := r.readCoverage(ctx, profile, "-i="+strings.Join(dirs, ","))
	if err != nil {
		return err
	}
	const row = "%10v %10v %10v  %s\n"
	fmt.Fprintf(w, "\n"+row, "statements", "own tests", "all tests", "package")
	for _, pkg := range slices.Sorted(maps.Keys(all)) {
		var own map[string]statements
		if slices.Contains(dirs, r.countersOf(pkg)) {
			own, err = r.readCoverage(ctx, filepath.Join(r.tempDir, "own.out"), "-i="+r.countersOf(pkg), "-pkg="+path.Join(r.module, pkg))
			if err != nil {
				return err
			}
		}
		fmt.Fprintf(w, row, all[pkg].total, own[pkg].percent(), all[pkg].percent(), pkg)
	}
	fmt.Fprintf(w, "To see the lines: go tool cover -html=%s\n", filepath.Join(workDir, "cover.out"))
	return nil
}

type statements struct{ run, total int }

func (s statements) percent() string {
	return fmt.Sprintf("%.1f %%", 100*float64(s.run)/float64(max(1, s.total)))
}

// readCoverage merges counters into the file profile, and adds them up by package.
func (r *runner) readCoverage(ctx context.Context, profile string, flags ...string) (map[string]statements, error) {
	if err := goCommand(ctx, append([]string{"tool", "covdata", "textfmt", "-o=" + profile}, flags...)); err != nil {
		return nil, err
	}
	text, err := os.ReadFile(profile)
	if err != nil {
		return nil, err
	}
	packages := map[string]statements{}
	_, blocks, _ := strings.Cut(string(text), "\n") // the first line names the mode
	for line := range strings.Lines(blocks) {
		var place string
		var size, runs int
		if _, err := fmt.Sscan(line, &place, &size, &runs); err != nil {
			return nil, fmt.Errorf("%s: %q: %w", profile, line, err)
		}
		pkg := cmp.Or(strings.Trim(strings.TrimPrefix(path.Dir(place), r.module), "/"), ".")
		s := packages[pkg]
		packages[pkg] = statements{s.run + size*min(runs, 1), s.total + size}
	}
	return packages, nil
}
