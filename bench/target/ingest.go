package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/bench/rig"
	"github.com/redoubt-dr/redoubt/demo/site"
)

const group = "bench"

// cost is what taking a job in took.
type cost struct {
	seconds         float64
	first           float64 // of seconds, until the first delta was committed
	source, targets used
	index           float64 // bytes of targets.written that are in the index
}

// ingest starts a site and measures the first copy: from the start of the
// source until everything is committed at the secondary.
func ingest(ctx context.Context, o options, dir string, j job, round int) (c cost, reads []reading, err error) {
	work, err := os.MkdirTemp(dir, "s")
	if err != nil {
		return c, nil, err
	}
	var others []string
	for i, image := range j.images[1:] {
		others = append(others, fmt.Sprintf("{name: %s%d, disks: [{name: disk, path: %q}]}", group, i+1, image))
	}
	s, err := site.New(ctx, site.Options{BinDir: o.bin, Dir: work, Unencrypted: o.unencrypted, Group: group, Others: others, Disks: []site.Disk{{Name: "disk", Path: j.images[0]}}})
	if err != nil {
		return c, nil, err
	}
	defer func() {
		s.Close()
		err = errors.Join(err, os.RemoveAll(work))
	}()
	if err := site.Reuse(j.images...); err != nil {
		return c, nil, err
	}
	if err := rig.StartNodes(ctx, s); err != nil {
		return c, nil, err
	}
	unix.Sync()
	before, err := usage(s.Targets)
	if err != nil {
		return c, nil, err
	}
	start := time.Now()
	if err := s.Source.Start(); err != nil {
		return c, nil, err
	}
	first, err := rig.AwaitReplicated(ctx, s)
	if err != nil {
		return c, nil, err
	}
	c.seconds, c.first = time.Since(start).Seconds(), first.Sub(start).Seconds()
	after, err := usage(s.Targets)
	if err != nil {
		return c, nil, err
	}
	if c.source, err = usage([]*site.Node{s.Source}); err != nil {
		return c, nil, err
	}
	c.targets = after.minus(before)
	for _, n := range s.Targets {
		c.index += folderBytes(filepath.Join(n.Dir, "data", "target", "index"))
	}
	if len(j.images) == 1 && o.back {
		reads, err = readBack(ctx, s, dir, o, j, round)
		return c, reads, err
	}
	return c, nil, nil
}
