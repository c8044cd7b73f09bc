//go:build cover

package main

import (
	"cmp"
	"os"
	"path/filepath"
	"runtime/coverage"
	"time"
)

// Go writes coverage counters only when a program exits, but tests kill most daemons. So the
// daemon that "make cover" builds also saves them four times a second.
func init() {
	if dir := os.Getenv("GOCOVERDIR"); dir != "" {
		go saveCoverage(dir)
	}
}

// saveCoverage keeps one file in dir current. It ends at the first error, as when the test is over.
func saveCoverage(dir string) {
	scratch, err := os.MkdirTemp(dir, "daemon")
	if err != nil {
		return
	}
	var name string
	for range time.Tick(250 * time.Millisecond) {
		if coverage.WriteCountersDir(scratch) != nil {
			return
		}
		files, err := os.ReadDir(scratch)
		if err != nil || len(files) != 1 {
			return
		}
		name = cmp.Or(name, files[0].Name())
		if os.Rename(filepath.Join(scratch, files[0].Name()), filepath.Join(dir, name)) != nil {
			return
		}
	}
}
