package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/redoubt-dr/redoubt/bench/rig"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

// measureGroups measures memory and threads with the small groups of "make groups".
func measureGroups(ctx context.Context, o options, r *results) error {
	const diskSize, journalMax, segment = 256 << 10, "4MiB", "1MiB"
	r.Conditions = fmt.Sprintf("One source with %s groups of one small disk. In each round, a client connects to every disk and writes to it.", number(float64(o.groups)))
	copied := r.addRow(row{Name: "Source's memory per group, after the first copy", Unit: "KiB", Max: 512})
	written := r.addRow(row{Name: "Source's memory per group, after writes", Unit: "KiB", Max: 512})
	threads := r.addRow(row{Name: "Source's threads", Max: 100})
	nodeMemory := r.addRow(row{Name: "Memory of a node", Unit: "MiB"})

	so := site.Options{JournalMax: journalMax, Segment: segment}
	image := func(i int) string { return filepath.Join(o.dir, fmt.Sprint("image", i)) }
	for i := range o.groups {
		if err := errors.Join(rig.RandomImage(image(i), diskSize/4), os.Truncate(image(i), diskSize)); err != nil {
			return err
		}
		if i > 0 {
			so.Others = append(so.Others, fmt.Sprintf("{name: g%d, journal: {max: %s, segment: %s}, disks: [{name: %s, path: %q}]}", i, journalMax, segment, diskName, image(i)))
		}
	}
	p, err := protect(ctx, o, image(0), so)
	if err != nil {
		return err
	}
	defer p.Close()
	if err := recordStatus(copied, p.Source, "VmRSS", o.groups); err != nil {
		return err
	}
	for round := range o.rounds {
		if err := writeToEveryGroup(ctx, p, uint64(round)*4096%diskSize); err != nil {
			return err
		}
		if err := errors.Join(recordStatus(written, p.Source, "VmRSS", o.groups), recordStatus(threads, p.Source, "Threads", 1),
			recordStatus(nodeMemory, p.Targets[0], "VmRSS", 1024)); err != nil {
			return err
		}
	}
	return nil
}

// recordStatus adds a field of a daemon's /proc/PID/status to a row. Sizes there are in KiB.
func recordStatus(to *row, n *site.Node, name string, divisor int) error {
	var v float64
	if _, err := fmt.Sscan(field(fmt.Sprintf("/proc/%d/status", n.Pid()), name), &v); err != nil {
		return errors.Join(n.Check(), fmt.Errorf("read %s of %s: %w", name, n.Name, err))
	}
	to.add(v / float64(divisor))
	return nil
}

// writeToEveryGroup writes a block to each disk, and stays connected to all of them
// until the writes are replicated.
func writeToEveryGroup(ctx context.Context, p *protected, off uint64) error {
	st, _, err := p.Status(ctx, p.Source)
	if err != nil {
		return err
	}
	var clients []*oracle.Client
	for _, g := range st.Groups {
		for _, d := range g.Disks {
			c, err := oracle.Dial(ctx, d.Socket, d.Export)
			if err != nil {
				return err
			}
			defer c.Close()
			clients = append(clients, c)
		}
	}
	const writers, fuaEvery = 16, 8
	errs := make([]error, writers)
	var wg sync.WaitGroup
	for w := range writers {
		wg.Go(func() {
			block := make([]byte, 4096)
			_, errs[w] = rand.Read(block)
			for i := w; i < len(clients) && errs[w] == nil; i += writers {
				errs[w] = clients[i].Write(block, off, i/writers%fuaEvery == 0)
			}
		})
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	return p.drain(ctx)
}
