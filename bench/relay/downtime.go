package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

const (
	writeInterval = 20 * time.Millisecond  // between the client's writes
	warmUp        = 200 * time.Millisecond // how long the client writes before the failover
)

// measureDowntime runs planned failovers of one host, alternating between the replication paths,
// and returns the write downtime of each round.
func measureDowntime(ctx context.Context, o options) (downtimes map[replicationPath][]time.Duration, err error) {
	n, err := newNetwork(ctx, o, 1)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, n.close()) }()
	if err := n.start(ctx, relayed); err != nil {
		return nil, err
	}
	host := n.hosts[0]
	target := host.Targets[1]
	downtimes = map[replicationPath][]time.Duration{}
	for range o.rounds {
		for _, path := range []replicationPath{direct, relayed} {
			if err := n.restartHosts(ctx, path); err != nil {
				return nil, err
			}
			downtime, err := failOver(ctx, host, target)
			if err != nil {
				return nil, fmt.Errorf("planned failover (%s): %w", path, err)
			}
			downtimes[path] = append(downtimes[path], downtime)
			if err := host.Call(ctx, target, nil, "failover", "cancel", host.Group); err != nil {
				return nil, err
			}
			if err := n.waitProtected(ctx, host, path); err != nil {
				return nil, err
			}
		}
	}
	return downtimes, nil
}

// failOver runs a planned failover under load. It returns the time between the client's last
// successful write at the host and its first at the target.
func failOver(ctx context.Context, host *site.Site, target *site.Node) (time.Duration, error) {
	disk, err := dialDisk(ctx, host)
	if err != nil {
		return 0, err
	}
	defer func() { _ = disk.Close() }() // the failover may have closed the connection

	// A failed command cancels ctx, which stops the client.
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	command := make(chan error, 1)
	go func() {
		time.Sleep(warmUp)
		err := host.Call(ctx, target, nil, "failover", "planned", host.Group, "--yes")
		if err != nil {
			cancel()
		}
		command <- err
	}()

	load := oracle.NewWorkload(rand.Uint64(), []redoubt.Disk{{ID: 1, Name: diskName, Size: diskSize}}, oracle.DefaultMix())
	var lastWrite time.Time
	for ctx.Err() == nil {
		if op := load.Next(); op.Do(disk) != nil {
			break
		}
		lastWrite = time.Now()
		time.Sleep(writeInterval)
	}
	err = retryWrite(ctx, filepath.Join(target.Dir, "run", "export", host.Group+".sock"))
	downtime := time.Since(lastWrite)
	if lastWrite.IsZero() {
		err = errors.Join(err, errors.New("the host accepted no write before the failover"))
	}
	return downtime, errors.Join(<-command, err)
}

// retryWrite tries one durable write to the disk at socket until it succeeds or ctx ends.
func retryWrite(ctx context.Context, socket string) error {
	for {
		disk, err := oracle.Dial(ctx, socket, diskName)
		if err == nil {
			err = errors.Join(disk.Write(make([]byte, 4096), 0, true), disk.Close())
		}
		if err == nil || ctx.Err() != nil {
			return err
		}
		time.Sleep(time.Millisecond)
	}
}
