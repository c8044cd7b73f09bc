package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strconv"
)

// build compiles what the jobs need.
func (r *runner) build(ctx context.Context, jobs []job) error {
	if err := r.buildVariant(ctx, jobs, false); err != nil {
		return err
	}
	return r.buildVariant(ctx, jobs, true)
}

// buildVariant compiles the test binaries of the jobs, and the programs if system tests are
// among them. The go command leaves alone what is up to date in r.dir.
func (r *runner) buildVariant(ctx context.Context, jobs []job, race bool) error {
	var pkgs []string
	for _, j := range jobs {
		if j.race == race && !j.fuzz && !slices.Contains(pkgs, j.pkg) {
			pkgs = append(pkgs, j.pkg)
		}
	}
	flags := []string{"-trimpath", "-ldflags=-s -w", "-race=" + strconv.FormatBool(race)}
	if r.cover {
		flags = append(flags, coverFlags...)
	}
	if slices.Contains(pkgs, systemTests) {
		err := goCommand(ctx, slices.Concat([]string{"build", "-o", r.programs(race) + "/"}, flags, []string{"./cmd/redoubt", "./cmd/redoubtd"}))
		if err != nil {
			return err
		}
	}
	// The go command names a binary after the last element of its package's path, so
	// packages that share it go into different folders.
	var batches [][]string
	taken := map[string]int{}
	for _, pkg := range pkgs {
		name := path.Base(path.Join(r.module, pkg))
		n := taken[name]
		taken[name]++
		if n == len(batches) {
			batches = append(batches, nil)
		}
		batches[n] = append(batches[n], "./"+pkg)
		r.binaries[binary{pkg, race}] = filepath.Join(r.dir, variant(race), strconv.Itoa(n), name+".test")
	}
	for n, batch := range batches {
		dir := filepath.Join(r.dir, variant(race), strconv.Itoa(n)) + "/"
		if err := goCommand(ctx, slices.Concat([]string{"test", "-c", "-vet=off", "-o", dir}, flags, batch)); err != nil {
			return err
		}
	}
	return nil
}

// programs returns the folder of redoubt and redoubtd.
func (r *runner) programs(race bool) string { return filepath.Join(r.tempDir, variant(race)) }

func variant(race bool) string {
	if race {
		return "race"
	}
	return "plain"
}

func goCommand(ctx context.Context, args []string) error {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("go %s: %w", args[0], err)
	}
	return nil
}
