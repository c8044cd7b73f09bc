// Command testrun runs the tests of one or more tiers, and is what "make test" and its
// siblings call.
//
//	go run ./scripts/testrun [flags] unit|system|platform|broken|long|proxmox|race|fuzz|changed|all...
//
// It compiles each test binary and the two programs once, and then runs every
// top-level test in a process of its own, as many at a time as keep the cores
// busy. Separate processes give each test its own CPU time, environment, heap
// and mounts, so no test has to be written for parallel use.
//
// tiers.go and scenarios.go say which test belongs to which tier. docs/internals/testing.md is the manual.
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
	fuzz    time.Duration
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
	flag.DurationVar(&o.fuzz, "fuzztime", 20*time.Second, "how long each fuzz target runs, on one core")
	flag.BoolVar(&o.passed, "passed", false, "print the content of "+passedFile+" if all tests have passed in -results, and run none")
	flag.Usage = func() {
		log.Print("usage: testrun [flags] unit|system|platform|broken|long|proxmox|race|fuzz|changed|all...")
		flag.PrintDefaults()
	}
	gate := flag.Bool("gate", false, "print the targets that CI runs for the present change")
	flag.Parse()
	if *gate {
		if err := printGate(); err != nil {
			log.Fatal(err)
		}
		return
	}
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

// printGate prints the targets that .ci/run must pass.
func printGate() error {
	c, err := currentChange(".")
	if err != nil {
		return err
	}
	if c.onlyDocuments() {
		fmt.Println("changed")
	} else {
		fmt.Println("unit changed")
	}
	return nil
}

func run(o options, targets []string) error {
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
	if err := checkSamples(tests, tiers); err != nil {
		return err
	}
	all, target := slices.Contains(targets, "all"), strings.Join(targets, " ")
	o.full = o.full || all
	tests = slices.DeleteFunc(tests, func(t *test) bool { return !o.match.MatchString(t.id()) })
	jobs, err := selectJobs(tests, targets, o.full)
	if err != nil {
		return err
	}
	if len(jobs) == 0 {
		return fmt.Errorf("no test of %s matches %q; \"go run ./scripts/testrun -list all\" shows each test's tier", target, o.match)
	}
	var rec *record
	pending := jobs
	if o.results != "" {
		if rec, err = openRecord(o.results, all); err != nil {
			return err
		}
		if o.passed {
			text, err := passedText(rec, jobs)
			fmt.Print(text)
			return err
		}
		if pending = rec.pending(jobs); len(pending) < len(jobs) {
			fmt.Printf("%s: %d of %d tests have already passed\n", target, len(jobs)-len(pending), len(jobs))
		}
	}
	if o.list {
		for _, j := range pending {
			fmt.Println(j.group.tier, j)
		}
		return nil
	}
	if len(pending) > 0 {
		err = runJobs(o, target, pending, rec)
	}
	if rec == nil || !all {
		return err
	}
	printTable(os.Stdout, rec, jobs, tests)
	if err == nil && o.match.String() == "" {
		return os.Rename(o.results, o.results+".complete") // so that the next run is a new one
	}
	return err
}

// chooseSeed returns one seed for all tests, so that one line repeats the run. A continued run of
// "all" keeps its seed, so that a test that has failed meets the same choices again.
func chooseSeed(target string, rec *record) (string, error) {
	seed := os.Getenv("REDOUBT_SEED")
	if !slices.Contains(strings.Fields(target), "all") {
		return cmp.Or(seed, fixedSeed), nil
	}
	if rec != nil && rec.seed != "" {
		return cmp.Or(seed, rec.seed), nil
	}
	seed = cmp.Or(seed, strconv.FormatInt(time.Now().UnixNano(), 10))
	if rec == nil {
		return seed, nil
	}
	return seed, rec.write("seed", seed)
}

// runJobs builds and runs the jobs, and adds their results to rec unless it is nil.
func runJobs(o options, target string, jobs []job, rec *record) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	start := time.Now()
	seed, err := chooseSeed(target, rec)
	if err != nil {
		return err
	}
	fmt.Printf("%s: %d tests, selection %08x, REDOUBT_SEED=%s\n", target, len(jobs), crc32.ChecksumIEEE(fmt.Append(nil, jobs)), seed)
	r, err := newRunner(ctx, seed, o.strict)
	if err != nil {
		return err
	}
	defer r.close()
	r.cover, r.fuzzTime = o.cover, o.fuzz
	if err := r.build(ctx, jobs); err != nil {
		return err
	}
	fmt.Printf("built in %.0f s\n", time.Since(start).Seconds())

	times := loadTimes()
	times.longestFirst(jobs)
	report := newReport(os.Stdout, jobs)
	var recordErr error
	schedule(ctx, jobs, o.maxJobs, new(cpuMeter).idleShare, func(j job) result { return r.run(ctx, j) }, func(res result) {
		report.add(res)
		if rec != nil {
			recordErr = cmp.Or(recordErr, rec.add(res))
		}
	})
	if rec != nil {
		recordErr = cmp.Or(recordErr, rec.finish(report.results))
		if !rec.all { // Its table lists them.
			report.list("Unsteady or fixed", rec.repeated(jobs))
		}
	}
	times.save(report.results)
	if ctx.Err() != nil {
		return errors.New("interrupted")
	}
	if recordErr != nil {
		return recordErr
	}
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
