package main

import (
	"context"
	"crypto/rand"
	"errors"
	mathrand "math/rand/v2"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt/demo/site"
	"github.com/redoubt-dr/redoubt/internal/testkit/oracle"
)

const (
	steadyWriteSize  = 16 << 10
	backlogWriteSize = 256 << 10
	sampleInterval   = 50 * time.Millisecond
)

// measureLag samples the replication lag while all hosts together write at half of the link's
// rate. It then gives the first host a backlog and samples the lag of the others.
func measureLag(ctx context.Context, o options, path replicationPath) (steady, catchUp []time.Duration, err error) {
	n, err := newNetwork(ctx, o, o.hosts)
	if err != nil {
		return nil, nil, err
	}
	defer func() { err = errors.Join(err, n.close()) }()
	if err := n.start(ctx, path); err != nil {
		return nil, nil, err
	}
	var disks []*oracle.Client
	for _, host := range n.hosts {
		disk, err := dialDisk(ctx, host)
		if err != nil {
			return nil, nil, err
		}
		defer func() { _ = disk.Close() }() // every write has been answered by then
		disks = append(disks, disk)
	}
	interval := time.Second * time.Duration(o.hosts*steadyWriteSize) / time.Duration(slowLink.Rate/2)
	if steady, err = sampleLag(ctx, n.hosts, disks, interval, o.duration); err != nil {
		return nil, nil, err
	}
	if err := writeRandom(ctx, disks[0], backlogWriteSize, o.backlogMiB<<20/backlogWriteSize, 0); err != nil {
		return nil, nil, err
	}
	catchUp, err = sampleLag(ctx, n.hosts[1:], disks[1:], interval, o.duration/2)
	return steady, catchUp, err
}

// sampleLag writes to every disk once per interval for the given duration, and meanwhile asks the
// hosts in turn for their lag. It takes at least one sample.
func sampleLag(ctx context.Context, hosts []*site.Site, disks []*oracle.Client, interval, duration time.Duration) ([]time.Duration, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var writers sync.WaitGroup
	errs, done := make([]error, len(disks)), make(chan struct{})
	for i, disk := range disks {
		writers.Go(func() {
			time.Sleep(mathrand.N(interval)) // so that the hosts do not write in step
			errs[i] = writeRandom(ctx, disk, steadyWriteSize, int(duration/interval), interval)
		})
	}
	go func() { writers.Wait(); close(done) }()
	var lags []time.Duration
	for {
		time.Sleep(sampleInterval)
		host := hosts[len(lags)%len(hosts)]
		_, g, err := host.Status(ctx, host.Source)
		if err != nil {
			cancel()
			<-done
			return nil, err
		}
		lags = append(lags, time.Duration(g.GetLagSeconds()*float64(time.Second)))
		select {
		case <-done:
			return lags, errors.Join(errs...)
		default:
		}
	}
}

// writeRandom writes count blocks of incompressible data at random offsets, one per interval.
func writeRandom(ctx context.Context, disk *oracle.Client, size, count int, interval time.Duration) error {
	block, start := make([]byte, size), time.Now()
	for i := range count {
		time.Sleep(time.Until(start.Add(time.Duration(i) * interval)))
		if err := ctx.Err(); err != nil {
			return err
		}
		if _, err := rand.Read(block); err != nil {
			return err
		}
		if err := disk.Write(block, uint64(mathrand.IntN(diskSize/size)*size), false); err != nil {
			return err
		}
	}
	return nil
}
