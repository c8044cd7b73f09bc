// Command testrun runs the tests of one or more tiers, and is what "make test" and its
// siblings call.
//
//	go run ./scripts/testrun [flags] unit|system|platform|broken|long|proxmox|race|changed|all...
//
// It compiles each test binary and the two programs once, and then runs every
// top-level test in a process of its own, as many at a time as keep the cores
// busy. Separate processes give each test its own CPU time, environment, heap
// and mounts, so no test has to be written for parallel use.
//
// tiers.go says which test belongs to which tier. docs/internals/testing.md is the manual.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"log"
	"os"
	"os/signal"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// workDir holds the test binaries and the log of each test.
const workDir = "bin/test"

// fixedSeed makes the same random choices in every run, so that a change does not fail for
// an older fault. Only "all" draws a fresh seed.
const fixedSeed = "1"

type options struct {
	match   *regexp.Regexp
	maxJobs int
	list    bool
	full    bool
	cover   bool
	results string // the file of a record, or ""
	passed  bool
	strict  bool // a test that skips because something is missing fails
}

func main() {
	log.SetFlags(0)
	log.SetPrefix("testrun: ")
	o := options{match: regexp.MustCompile("")}
	flag.Func("run", "run only tests whose \"PACKAGE TEST\" matches this regular expression", func(s string) (err error) {
		o.match, err = regexp.Compile(s)
		return err
	})
	flag.IntVar(&o.maxJobs, "jobs", 4*runtime.GOMAXPROCS(0), "the most tests that run at a time")
	flag.BoolVar(&o.list, "list", false, "list the tests and do not run them")
	flag.BoolVar(&o.full, "full", false, "run the unit and system tests at their large sizes, as \"all\" does")
	flag.BoolVar(&o.cover, "cover", false, "print how much of each package the tests and their daemons ran")
	flag.StringVar(&o.results, "results", "", "append the results to this `file`, and leave out the tests that have passed there")
	flag.BoolVar(&o.passed, "passed", false, "print the content of "+passedFile+" if all tests have passed in -results, and run none")
	flag.Usage = func() {
		log.Print("usage: testrun [flags] unit|system|platform|broken|long|proxmox|race|changed|all...")
		flag.PrintDefaults()
	}
	flag.Parse()
	if flag.NArg() == 0 || o.maxJobs < 1 || o.passed && o.results == "" {
		flag.Usage()
		os.Exit(2)
	}
	ci := os.Getenv("CI")
	o.strict = ci != "" && ci != "false" && ci != "0" || o.results != ""
	if err := run(o, flag.Args()); err != nil {
		log.Fatal(err)
	}
}

func run(o options, targets []string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	start := time.Now()
	tests, err := findTests(".")
	if err != nil {
		return err
	}
	if err := errors.Join(assignTiers(tests, tiers), checkRules(os.DirFS("."), tiers)); err != nil {
		return err
	}
	if tests, err = splitTests(".", tests); err != nil {
		return err
	}
	seed, target := fixedSeed, strings.Join(targets, " ")
	if slices.Contains(targets, "all") {
		seed, o.full = strconv.FormatInt(start.UnixNano(), 10), true
	}
	jobs, err := selectJobs(tests, targets, o.full)
	if err != nil {
		return err
	}
	jobs = slices.DeleteFunc(jobs, func(j job) bool { return !o.match.MatchString(j.id()) })
	if len(jobs) == 0 {
		return fmt.Errorf("no test of %s matches %q; \"go run ./scripts/testrun -list all\" shows each test's tier", target, o.match)
	}
	var rec *record
	if o.results != "" {
		if rec, err = openRecord(o.results); err != nil {
			return err
		}
		if o.passed {
			text, err := passedText(rec, jobs)
			fmt.Print(text)
			return err
		}
		selected := len(jobs)
		if jobs = rec.pending(jobs); len(jobs) < selected {
			fmt.Printf("%s: %d of %d tests have already passed\n", target, selected-len(jobs), selected)
		}
	}
	if o.list || len(jobs) == 0 {
		for _, j := range jobs {
			fmt.Println(j.group.tier, j)
		}
		return nil
	}

	// One seed for the run, so that one line repeats it.
	seed = cmp.Or(os.Getenv("REDOUBT_SEED"), seed)
	fmt.Printf("%s: %d tests, selection %08x, REDOUBT_SEED=%s\n", target, len(jobs), crc32.ChecksumIEEE(fmt.Append(nil, jobs)), seed)
	r, err := newRunner(ctx, seed, o.strict)
	if err != nil {
		return err
	}
	defer os.RemoveAll(r.tempDir)
	r.cover = o.cover
	if err := r.build(ctx, jobs); err != nil {
		return err
	}
	fmt.Printf("built in %.0f s\n", time.Since(start).Seconds())

	times := loadTimes()
	times.longestFirst(jobs)
	report := newReport(os.Stdout, jobs)
	var recordErr error
	schedule(ctx, jobs, o.maxJobs, func(j job) result { return r.run(ctx, j) }, func(res result) {
		report.add(res)
		if rec != nil {
			recordErr = cmp.Or(recordErr, rec.add(res))
		}
	})
	if rec != nil {
		recordErr = cmp.Or(recordErr, rec.finish(report.results))
		report.list("Unsteady or fixed", rec.repeated(jobs))
	}
	if ctx.Err() != nil {
		return errors.New("interrupted")
	}
	if recordErr != nil {
		return recordErr
	}
	times.save(report.results)
	if o.cover {
		if err := r.printCoverage(ctx, os.Stdout); err != nil {
			return err
		}
	}
	if !report.finish(time.Since(start)) {
		failed := report.results[slices.IndexFunc(report.results, func(r result) bool { return r.failure != "" })]
		return fmt.Errorf("tests failed; to repeat one: REDOUBT_SEED=%s go run ./scripts/testrun -full=%t -run '^%s$' %s", seed, o.full, failed.id(), target)
	}
	return nil
}
