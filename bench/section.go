package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"
)

// section is a part of a run that depends on no other part.
type section struct {
	name, title string
	measure     func(ctx context.Context, o options, r *results) error
}

// Sections that flags treat specially.
const (
	sectionUnreplicated = "unreplicated"
	sectionMatrix       = "matrix"
)

// sections lists all sections in the order of the report.
var sections = []section{
	{"replicated", "With replication on", measureReplicated},
	{"unhydrated", "After a failover, nothing local yet", measureUnhydrated},
	{"first", "Right after a failover, with default settings", measureFirstReads},
	{"failover", "After a failover, with default settings", measureFailover},
	{"pgbench", "PostgreSQL", measurePgbench},
	{"copy", "First copy", measureFirstCopy},
	{"link", "Over a long link", measureLink},
	{"resync", "Resynchronisation", measureResync},
	{"idle", "When idle", measureIdle},
	{"groups", "With many groups", measureGroups},
	{sectionUnreplicated, "With replication off", measureUnreplicated},
	{sectionMatrix, "All jobs and rivals", measureMatrix},
}

// bench runs the selected sections. It saves the report after each one, and
// continues after one has failed.
func bench(ctx context.Context, o options) error {
	done, err := o.makeDir()
	if err != nil {
		return err
	}
	defer done()
	if o.with != "" {
		if o.withBin, err = buildRevision(ctx, o, o.with); err != nil {
			return err
		}
	}
	rep := newReport(ctx, o)
	var errs []error
	for _, s := range o.sections {
		if ctx.Err() != nil {
			errs = append(errs, ctx.Err())
			break
		}
		fmt.Printf("\n== %s\n", s.name)
		rep.Machine.look("before section " + s.name)
		errs = append(errs, rep.run(ctx, o, s), rep.save(o.results))
	}
	fmt.Printf("\n%s\nreport: %s/%s.json, .md and .svg\n", rep.markdown(""), o.results, rep.name)
	return errors.Join(errs...)
}

// run adds a section to the report, with what it measured before any error.
func (rep *report) run(ctx context.Context, o options, s section) error {
	start := time.Now()
	r := &results{Name: s.name, Title: s.title, Subject: o.subject(), TwoDisks: o.twoDisks(), machine: &rep.Machine, earlier: o.earlier()}
	rep.Sections = append(rep.Sections, r)
	o.dir = filepath.Join(o.dir, strconv.Itoa(len(rep.Sections))) // a short name, because socket paths are limited
	err := os.Mkdir(o.dir, 0o700)
	if err == nil {
		err = errors.Join(s.measure(ctx, o, r), os.RemoveAll(o.dir))
	}
	if err == nil && len(r.Skipped) > 0 && s.name != sectionMatrix {
		err = errors.New("a rival was skipped")
	}
	r.summarise()
	r.Seconds = time.Since(start).Round(time.Second).Seconds()
	if err != nil {
		r.Incomplete = err.Error()
		fmt.Printf("section %s failed: %v\n", s.name, err)
		return fmt.Errorf("section %s: %w", s.name, err)
	}
	return nil
}

// interleave runs each step once in a round, and starts with another step in each round.
func interleave(round int, steps ...func() error) error {
	for k := range steps {
		if err := steps[(k+round)%len(steps)](); err != nil {
			return err
		}
	}
	return nil
}
