package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"syscall"
	"time"

	"github.com/redoubt-dr/redoubt/bench/rig"
	"github.com/redoubt-dr/redoubt/demo/site"
)

// measureFirstCopy times a new site from the start of its source until the disk is committed.
func measureFirstCopy(ctx context.Context, o options, r *results) error {
	o.size = o.long // each round copies the disk twice, so use the smaller size
	r.Conditions = fmt.Sprintf("%s of incompressible data, stored as 2+1 shards over TLS. nbdcopy writes one copy to `nbdkit file`.", size(o.size))
	rate := r.addRow(row{Name: "First copy", Unit: "MB/s", Rival: "nbdcopy"})
	allCPU := r.addRow(row{Name: "CPU of all daemons", Unit: "s/GB", Cost: true, Rival: r.earlier})
	if r.earlier != "" {
		allCPU.Max = 0.85
	}
	sourceCPU := r.addRow(row{Name: "CPU of the source alone", Unit: "s/GB"})
	image, mb := filepath.Join(o.dir, "image"), float64(o.size)/1e6
	if err := rig.RandomImage(image, o.size); err != nil {
		return err
	}
	copyWith := func(o options) (err error) {
		p, err := newProtected(ctx, o, image, site.Options{})
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, p.remove()) }()
		if err := rig.StartNodes(ctx, p.Site); err != nil {
			return err
		}
		syscall.Sync()
		if err := rig.LevelMemory(o.dir, o.size); err != nil {
			return err
		}
		start, before := time.Now(), cpuSeconds(p.Targets...)
		if err := p.Source.Start(); err != nil {
			return err
		}
		if _, err := rig.AwaitReplicated(ctx, p.Site); err != nil {
			return err
		}
		cpu := (cpuSeconds(p.Nodes()...) - before) / mb * 1e3
		if o.name != product {
			allCPU.addRival(cpu)
			return nil
		}
		rate.add(mb / time.Since(start).Seconds())
		allCPU.add(cpu)
		sourceCPU.add(cpuSeconds(p.Source) / mb * 1e3)
		return nil
	}
	theirs := func() error {
		if err := rig.LevelMemory(o.dir, o.size); err != nil {
			return err
		}
		seconds, err := rig.Nbdcopy(ctx, o.dir, image)
		if err == nil {
			rate.addRival(mb / seconds)
		}
		return err
	}
	builds, err := o.builds()
	if err != nil {
		return err
	}
	steps := []func() error{theirs}
	for _, build := range builds {
		steps = append(steps, func() error { return copyWith(build) })
	}
	for round := range o.rounds {
		if err := interleave(round, steps...); err != nil {
			return err
		}
	}
	return nil
}
