package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/redoubt-dr/redoubt/bench/rig"
	"github.com/redoubt-dr/redoubt/demo/site"
)

// This file has the sections that run fio.

// Names of job files.
const (
	flushedWrite = "01-randwrite-4k-fsync1"
	randomWrite  = "06-randwrite-4k-qd16"
	seqWrite     = "10-seqwrite-128k"
	singleRead   = "12-randread-4k-qd1"
	randomRead   = "13-randread-4k-qd16"
	seqRead      = "14-seqread-128k"
)

// The jobs of the sections.
var (
	reads  = []string{singleRead, randomRead, seqRead}
	writes = []string{flushedWrite, randomWrite, seqWrite}
)

func measureReplicated(ctx context.Context, o options, r *results) error {
	r.Conditions = fmt.Sprintf("A disk of %s, replicated to three nodes. Sequential writes cover %s of it once.", size(o.size), size(o.long))
	r.cpuGoals = map[string]float64{seqWrite: 0.85}
	// The first background verification would otherwise run in the rivals' turns.
	sites, stop, err := protectEach(ctx, o, func(p *protected) error { return p.Call(ctx, p.Source, nil, "verify", groupName) })
	if err != nil {
		return err
	}
	defer stop()
	return r.runAgainstCeph(ctx, o, sites, []string{seqRead}, cephJournal)
}

// runAgainstCeph runs some read jobs, and then all write jobs.
func (r *results) runAgainstCeph(ctx context.Context, o options, sites []rival, reads []string, images ...string) error {
	ceph, stop, err := r.cephRivals(ctx, o, images...)
	if err != nil {
		return err
	}
	defer stop()
	var goals []goal
	for _, image := range images {
		goals = append(goals, goal{image, 1})
	}
	rivals := slices.Concat(rivalsNamed(o, nbdkit, loopDirect), ceph, sites)
	readers := slices.DeleteFunc(slices.Clone(rivals), func(v rival) bool { return slices.Contains(r.writesOnly, family(v.name)) })
	readGoals := slices.DeleteFunc(slices.Clone(goals), func(g goal) bool { return slices.Contains(r.writesOnly, g.Rival) })
	if err := r.runJobs(ctx, o, readers, reads, readGoals...); err != nil {
		return err
	}
	return r.runJobs(ctx, o, rivals, writes, goals...)
}

func measureUnhydrated(ctx context.Context, o options, r *results) error {
	r.Conditions = fmt.Sprintf("A disk of %s of random data that had only its first copy, after %s, with `target.hydrate: none`.", size(o.size), o.failoverText())
	settings := []string{"hydrate: none"}
	if o.size < defaultMiB<<20 { // the default cache would hold most of a small disk
		cache := fmt.Sprintf("cache: %dMiB", max(16, o.size/4>>20))
		settings = append(settings, cache)
		r.Conditions += " The nodes have `target." + cache + "`."
	}
	p, err := protectRandom(ctx, o, settings...)
	if err != nil {
		return err
	}
	defer p.Close()
	if err := p.failOver(ctx, o); err != nil {
		return err
	}
	if err := p.awaitSteadyState(ctx); err != nil {
		return err
	}
	return r.runJobs(ctx, o, append(rivalsNamed(o, nbdkit), p.rival()), reads)
}

// measureFirstReads needs a new site for each round, because reading hydrates the disk and fills the nodes' caches.
func measureFirstReads(ctx context.Context, o options, r *results) error {
	r.Conditions = fmt.Sprintf("The first %d s after %s, on a disk of %s that had only its first copy. Each round has a new site, and all servers start with cold caches.",
		o.seconds, o.failoverText(), size(o.size))
	o.seconds *= 2 // runJobs halves it
	o.cold = true
	image := filepath.Join(o.dir, "protected")
	if err := rig.RandomImage(image, o.size); err != nil {
		return err
	}
	ceph, stop, err := r.cephRivals(ctx, o, cephCopies)
	if err != nil {
		return err
	}
	defer stop()
	rivals := append(rivalsNamed(o, nbdkit), ceph...)
	builds, err := o.builds()
	if err != nil {
		return err
	}
	for _, build := range builds {
		rivals = append(rivals, justFailedOver(build, image))
	}
	return r.runJobs(ctx, o, rivals, []string{singleRead}, goal{cephCopies, 1.2})
}

// justFailedOver protects the image with a new site for each measurement, evicts the site's files
// from the page cache, and fails over.
func justFailedOver(o options, image string) rival {
	return rival{o.name, func(ctx context.Context, _ job) (*target, error) {
		p, err := protect(ctx, o, image, site.Options{})
		if err != nil {
			return nil, err
		}
		if err = errors.Join(setCache(image, true), evictAndWait(p.Dir)); err == nil {
			err = p.failOver(ctx, o)
		}
		if err != nil {
			return nil, errors.Join(err, p.remove())
		}
		return &target{engine: nbdEngine(p.disk.Socket, p.disk.Export), stop: p.remove}, nil
	}}
}

func measureFailover(ctx context.Context, o options, r *results) error {
	r.Conditions = fmt.Sprintf("A disk of %s, read once after %s. Sequential writes cover %s once. Flushes are stored on the site.", size(o.size), o.failoverText(), size(o.long))
	r.cpuGoals = map[string]float64{seqWrite: 0.65}
	sites, stop, err := protectEach(ctx, o, func(p *protected) error { return r.failOverAndRead(ctx, o, p) })
	if err != nil {
		return err
	}
	defer stop()
	if o.unplanned {
		return r.runAgainstCeph(ctx, o, sites, reads, cephCopies, cephErasure)
	}
	alone := o
	alone.name, alone.dir, alone.unplanned = hostless, filepath.Join(o.dir, "u"), true
	if err := os.Mkdir(alone.dir, 0o700); err != nil {
		return err
	}
	p, err := protectRandom(ctx, alone)
	if err != nil {
		return err
	}
	defer p.Close()
	r.Conditions += " The rows without a host are from a second site, after an unplanned failover."
	if err := r.failOverAndRead(ctx, alone, p); err != nil {
		return err
	}
	r.writesOnly = []string{hostless, cephJournal} // Neither a host nor a journal takes part in reads.
	return r.runAgainstCeph(ctx, o, append(sites, p.rival()), reads, cephCopies, cephErasure, cephJournal)
}

// failOverAndRead fails over, reads the whole disk once, and waits until the site is idle.
func (r *results) failOverAndRead(ctx context.Context, o options, p *protected) error {
	if err := p.failOver(ctx, o); err != nil {
		return err
	}
	readAll := job{name: "read-all", disk: diskLong, text: "[read-all]\nrw=read\nbs=128k\niodepth=8\n"}
	o.long = o.size
	if _, err := measure(ctx, o, load{job: readAll}, &target{engine: nbdEngine(p.disk.Socket, p.disk.Export)}); err != nil {
		return err
	}
	if err := p.awaitSteadyState(ctx); err != nil {
		return err
	}
	hydrated, err := p.hydrated(ctx)
	r.Conditions += fmt.Sprintf(" When the rounds began, %s had hydrated %.0f %% of it.", p.name, hydrated)
	return err
}

func measureUnreplicated(ctx context.Context, o options, r *results) error {
	// Without replication no work is deferred, so half of the time and size is enough.
	o.seconds, o.size = half(o.seconds), o.long
	r.Conditions = fmt.Sprintf("The cost of the journal and NBD alone, on a disk of %s with a preallocated journal.", size(o.size))
	return r.runJobs(ctx, o, rivalsNamed(o, product, nbdkit, loopDirect, loopBuffered), []string{flushedWrite, randomWrite, randomRead})
}

// runJobs runs all rounds of the given jobs. Reads defer no work, and get half of the time.
func (r *results) runJobs(ctx context.Context, o options, rivals []rival, names []string, goals ...goal) error {
	jobs, err := readJobs(o.jobs, regexp.MustCompile(""))
	if err != nil {
		return err
	}
	jobs = slices.DeleteFunc(jobs, func(j job) bool { return !slices.Contains(names, j.name) })
	for i := range jobs {
		jobs[i].targets = goals
	}
	if !slices.ContainsFunc(jobs, job.writes) {
		o.seconds = half(o.seconds)
	}
	if err := makeMasters(o, jobs); err != nil {
		return err
	}
	r.jobs = append(r.jobs, jobs...)
	for round := range o.rounds {
		if err := r.round(ctx, o, round, jobs, rivals); err != nil {
			return err
		}
	}
	return nil
}

// half rounds up, so that it never returns zero for a positive number.
func half[T int | int64](n T) T { return (n + 1) / 2 }

// measureMatrix runs the jobs and rivals that the flags select, against the targets in the job files.
func measureMatrix(ctx context.Context, o options, r *results) error {
	rivals := rivalsOf(o)
	if o.with != "" {
		rivals = append(rivals, version(o, o.earlier(), o.withBin))
	}
	return r.matrix(ctx, o, rivals)
}

func (r *results) matrix(ctx context.Context, o options, rivals []rival) (err error) {
	r.Conditions = fmt.Sprintf("A disk of %s and a long disk of %s.", size(o.size), size(o.long))
	if r.TwoDisks {
		r.Conditions += " The journal is on another disk than the image."
	}
	if o.cold {
		r.Conditions += " The images are not in the page cache at the start."
	}
	if r.jobs, err = readJobs(o.jobs, o.match); err != nil {
		return err
	}
	if err := makeMasters(o, r.jobs); err != nil {
		return err
	}
	for round := range o.rounds {
		if err := r.round(ctx, o, round, r.jobs, rivals); err != nil {
			return err
		}
		r.machine.look(fmt.Sprintf("after round %d", round+1))
	}
	return nil
}
