package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"time"

	"github.com/prometheus/procfs"

	"github.com/redoubt-dr/redoubt/bench/coldcache"
	"github.com/redoubt-dr/redoubt/bench/rig"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/systest/lan"
)

// measureResync times the resynchronisation of an unchanged disk, at two sizes.
func measureResync(ctx context.Context, o options, r *results) error {
	r.Conditions = "An unchanged disk of random data that was verified once. Both sides start without their files in the page cache. " +
		"The time is that of `redoubt resync --wait`. rsync compares two local copies."
	if err := lan.Can(); err != nil {
		return fmt.Errorf("cannot create network namespaces: %w", err)
	}
	small, large := o, o
	large.size *= 10
	if err := withResyncSite(ctx, small, func(s *resyncSite) error { return s.measureIdle(ctx, r) }); err != nil {
		return err
	}
	return withResyncSite(ctx, large, func(s *resyncSite) error {
		if err := s.measureIdle(ctx, r); err != nil {
			return err
		}
		return s.measureClients(ctx, r)
	})
}

// resyncSite is a site whose host reaches the nodes over an emulated link.
type resyncSite struct {
	*protected
	o       options
	network *lan.LAN
}

func withResyncSite(ctx context.Context, o options, use func(*resyncSite) error) (err error) {
	network, err := lan.New(2, 65000) // Large frames make the first copy cheaper to emulate.
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, network.Close()) }()
	image := filepath.Join(o.dir, "image")
	if err := rig.RandomImage(image, o.size); err != nil {
		return err
	}
	near, far := network.Host(0), network.Host(1)
	node := site.Host{Addr: far.Addr, In: far.In()}
	p, err := protect(ctx, o, image, site.Options{Hosts: []site.Host{{Addr: near.Addr, In: near.In()}, node, node, node}})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, p.remove(), os.Remove(image)) }()
	// This stores the checksums sooner than the owner would, and keeps background work out of the rounds.
	if err := p.Call(ctx, p.Source, nil, "verify", groupName); err != nil {
		return err
	}
	// A new node also scrubs its shards.
	for before, waited := 0.0, 0; readBytes(p.Targets)-before > 1<<20 && waited < 300; waited++ {
		before = readBytes(p.Targets)
		time.Sleep(time.Second)
	}
	return use(&resyncSite{p, o, network})
}

// measureIdle compares the speed with rsync's, and with that over a long link.
func (s *resyncSite) measureIdle(ctx context.Context, r *results) error {
	of, mib := ", "+size(s.o.size), float64(s.o.size>>20)
	speed := r.addRow(row{Name: "Resynchronisation" + of, Unit: "MiB/s", Rival: "rsync", Min: 1.5})
	delayed := r.addRow(row{Name: "… with a round trip of 80 ms" + of, Unit: "MiB/s", Rival: "no delay", Min: 0.8})
	read := r.addRow(row{Name: "… read by the nodes, of the disk's size" + of, Unit: "%", Max: 5})
	cpu := r.addRow(row{Name: "… CPU of all daemons" + of, Unit: "s/GB"})
	image, other := s.Disks[0].Path, filepath.Join(s.o.dir, "other")
	defer os.Remove(other)
	if err := runTool(ctx, "cp", image, other); err != nil {
		return err
	}
	timed := func(compare func() error) (rate float64, err error) {
		if err := coldcache.Drop(s.o.dir); err != nil {
			return 0, err
		}
		start := time.Now()
		err = compare()
		return mib / time.Since(start).Seconds(), err
	}
	resync := func() error { return s.Call(ctx, s.Targets[0], nil, "resync", groupName, "--wait") }
	plain := func() error {
		readBefore, cpuBefore := readBytes(s.Targets), cpuSeconds(s.Nodes()...)
		rate, err := timed(resync)
		if err = errors.Join(err, s.awaitVerified(ctx)); err == nil {
			speed.add(rate)
			delayed.addRival(rate)
			read.add(100 * (readBytes(s.Targets) - readBefore) / float64(s.o.size))
			cpu.add((cpuSeconds(s.Nodes()...) - cpuBefore) / float64(s.o.size) * 1e9)
		}
		return err
	}
	far := func() error {
		s.network.Both(0, 1, lan.Way{Delay: longLink.Delay})
		rate, err := timed(resync)
		if s.network.Heal(); err == nil {
			delayed.add(rate)
		}
		return errors.Join(err, s.awaitVerified(ctx))
	}
	rsync := func() error {
		if err := rig.LevelMemory(s.o.dir, min(s.o.size, 2<<30)); err != nil {
			return err
		}
		rate, err := timed(func() error {
			return runTool(ctx, "rsync", "--inplace", "--no-whole-file", "--ignore-times", image, other)
		})
		if err == nil {
			speed.addRival(rate)
		}
		return err
	}
	for round := range s.o.rounds {
		if err := interleave(round, plain, far, rsync); err != nil {
			return err
		}
	}
	return nil
}

// measureClients compares a client's rate during a resynchronisation with its rate just before.
func (s *resyncSite) measureClients(ctx context.Context, r *results) error {
	jobs, err := readJobs(s.o.jobs, regexp.MustCompile(singleRead+"|"+flushedWrite))
	if err != nil {
		return err
	}
	for _, j := range jobs {
		rate := r.addRow(row{Name: "Meanwhile: " + j.title, Unit: "IOPS", Rival: "before", Min: 0.8})
		for round := range s.o.rounds {
			run := func(record func(float64), seed int) error {
				m, err := measure(ctx, s.o, load{job: j, seed: seed, secs: 2 * s.o.seconds}, &target{engine: nbdEngine(s.disk.Socket, s.disk.Export)})
				if err == nil {
					record(m.IOPS)
				}
				return err
			}
			// A resynchronisation empties the image's page cache, so both runs begin without it.
			if err := errors.Join(coldcache.Drop(s.o.dir), run(rate.addRival, 2*round+1), s.settle(ctx), coldcache.Drop(s.o.dir)); err != nil {
				return err
			}
			if err := errors.Join(s.Call(ctx, s.Targets[0], nil, "resync", groupName), run(rate.add, 2*round+2)); err != nil {
				return err
			}
			_, g, err := s.Status(ctx, s.Targets[0])
			if err == nil && g.GetState() != "Resyncing" {
				rate.Invalid = "the resynchronisation ended first"
			}
			if err := errors.Join(err, s.awaitVerified(ctx), s.settle(ctx)); err != nil {
				return err
			}
		}
	}
	return nil
}

// awaitVerified waits for the end of a resynchronisation, and for the verification that follows it.
func (s *resyncSite) awaitVerified(ctx context.Context) error {
	if err := s.drain(ctx); err != nil {
		return err
	}
	return s.Call(ctx, s.Source, nil, "verify", groupName, "--changed")
}

// readBytes returns what the daemons have read from files and sockets, whether or not it was cached.
func readBytes(daemons []*site.Node) (sum float64) {
	for _, pid := range pidsOf(daemons) {
		if p, err := procfs.NewProc(pid); err == nil {
			io, _ := p.IO()
			sum += float64(io.RChar)
		}
	}
	return sum
}

func runTool(ctx context.Context, name string, args ...string) error {
	if out, err := exec.CommandContext(ctx, name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, out)
	}
	return nil
}
