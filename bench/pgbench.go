package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/redoubt-dr/redoubt/demo/site"
)

const pgbenchClients = 4

// measurePgbench runs pgbench on copies of one database: on a loop device, on nbdkit, on
// a protected disk, and on that disk after a failover. nbdkit shows how much of the
// difference to the loop device comes from attaching an NBD export.
func measurePgbench(ctx context.Context, o options, r *results) (err error) {
	scale, seconds := max(1, int(o.size>>20)/50), max(1, o.pgbenchSeconds/20)
	early := min(seconds*o.rounds, o.pgbenchSeconds) // as long as all rounds of a rival
	r.Conditions = fmt.Sprintf("pgbench's default transaction, scale %d, %d clients, default settings, ext4, and rounds of %d s. "+
		"NBD exports are attached through nbdfuse and a loop device. PostgreSQL is restarted for %s, and the rates after it are those of one run.",
		scale, pgbenchClients, seconds, o.failoverText())
	if err := site.CanMount(); err != nil {
		return err
	}
	var servers [3]*postgres
	for i := range servers {
		if servers[i], err = newPostgres(); err != nil {
			return err
		}
		defer os.Remove(servers[i].dir)
	}
	onLoop, onNbdkit, onRedoubt := servers[0], servers[1], servers[2]
	defer func() { err = errors.Join(err, onLoop.close()) }()
	plain, image := filepath.Join(o.dir, "plain"), filepath.Join(o.dir, "protected")
	if err := onLoop.create(ctx, plain, scale); err != nil {
		return err
	}
	if err := errors.Join(site.CopyFile(ctx, plain, image), site.CopyFile(ctx, plain, o.master(diskFull))); err != nil {
		return err
	}
	kit, err := startServer(ctx, o, job{disk: diskFull}, nbdkitFile)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, onNbdkit.close(), kit.stop()) }()
	p, err := protect(ctx, o, image, site.Options{})
	if err != nil {
		return err
	}
	defer p.Close()
	defer func() { err = errors.Join(err, onRedoubt.close()) }()
	if err := onLoop.mountImage(ctx, plain); err != nil {
		return err
	}
	if err := errors.Join(onLoop.start(ctx), onNbdkit.startOnNBD(ctx, kit.socket, diskName), onRedoubt.startOnNBD(ctx, p.disk.Socket, p.disk.Export)); err != nil {
		return err
	}

	toLoop := r.addRow(row{Name: "On a protected disk", Unit: "tps", Rival: loopBuffered})
	toNbdkit := r.addRow(row{Name: toLoop.Name, Unit: "tps", Rival: nbdkit})
	step := func(d *postgres, record func(float64)) func() error {
		return func() error {
			tps, _, err := d.pgbench(ctx, seconds)
			if err != nil {
				return err
			}
			record(tps)
			syscall.Sync()
			return p.settle(ctx)
		}
	}
	for round := range o.rounds {
		if err := interleave(round, step(onLoop, toLoop.addRival), step(onNbdkit, toNbdkit.addRival), step(onRedoubt, toLoop.add)); err != nil {
			return err
		}
		toNbdkit.Values = toLoop.Values
	}

	if err := errors.Join(onLoop.stop(), onNbdkit.stop(), onRedoubt.stop(), p.drain(ctx)); err != nil {
		return err
	}
	if err := p.failOver(ctx, o); err != nil {
		return err
	}
	if err := onRedoubt.startOnNBD(ctx, p.disk.Socket, p.disk.Export); err != nil {
		return err
	}
	tps, progress, err := onRedoubt.pgbench(ctx, o.pgbenchSeconds)
	if err != nil {
		return err
	}
	after := func(seconds int, tps float64) {
		r.addRow(row{Name: fmt.Sprintf("In the first %d s after a failover", seconds), Unit: "tps", Rival: loopBuffered, RivalValues: toLoop.RivalValues}).add(tps)
	}
	if early < len(progress) {
		sum := 0.0
		for _, v := range progress[:early] {
			sum += v
		}
		after(early, sum/float64(early))
	}
	after(o.pgbenchSeconds, tps)
	return nil
}

// pgbench returns the transactions per second of a run, and of each of its seconds.
func (d *postgres) pgbench(ctx context.Context, seconds int) (tps float64, progress []float64, err error) {
	out, err := d.run(ctx, "pgbench", "--no-vacuum", "--progress", "1", "--client", strconv.Itoa(pgbenchClients), "--time", strconv.Itoa(seconds))
	if err != nil {
		return 0, nil, err
	}
	return parsePgbench(out)
}

func parsePgbench(out string) (tps float64, progress []float64, err error) {
	for line := range strings.Lines(out) {
		var at, v float64
		if _, err := fmt.Sscanf(line, "progress: %f s, %f tps", &at, &v); err == nil {
			for len(progress) < int(at+0.5) { // pgbench skips reports during a stall
				progress = append(progress, v)
			}
		}
		if _, err := fmt.Sscanf(line, "tps = %f", &tps); err == nil && tps > 0 {
			return tps, progress, nil
		}
	}
	return 0, nil, fmt.Errorf("pgbench reported no transactions: %s", out)
}
