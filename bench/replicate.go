package main

import (
	"context"
	"errors"
	"time"
)

// replication is what the writes of one measurement cost beyond the disk's own speed.
type replication struct {
	SourceCPU float64 `json:"source_cpu_s_per_gb"`
	NodesCPU  float64 `json:"nodes_cpu_s_per_gb"`
	Device    float64 `json:"device_bytes_per_byte,omitempty"` // 0 if unknown
	RPO       *rpo    `json:"rpo,omitempty"`                   // nil after a failover
}

// rpo is the lag that was seen while a job ran at half of its maximum rate.
type rpo struct {
	LimitIOPS float64   `json:"limit_iops"` // requested
	IOPS      float64   `json:"iops"`       // reached
	Lags      []float64 `json:"lag_seconds"`
}

// rpoGoal is the highest acceptable lag, in seconds.
const rpoGoal = 2.0

// reachedRate is the share of the requested rate below which the lag means nothing.
// fio's figure is lower than its rate, because the flush at the end takes time.
const reachedRate = 0.8

// measureReplication runs a job that writes to a replicated disk. It counts the
// daemons' processor time and the device's bytes until the writes have settled, and then measures the lag.
func measureReplication(ctx context.Context, o options, l load, t *target) (measurement, error) {
	p := t.replicated
	device, source, nodes := deviceBytes(o.dir), cpuSeconds(p.Source), cpuSeconds(p.Targets...)
	m, err := measure(ctx, o, l, t)
	if err == nil {
		err = p.settle(ctx)
	}
	if err != nil {
		return m, err
	}
	gb := m.WrittenBytes / 1e9
	m.Replication = &replication{SourceCPU: (cpuSeconds(p.Source) - source) / gb, NodesCPU: (cpuSeconds(p.Targets...) - nodes) / gb}
	m.Replication.Device = (deviceBytes(o.dir) - device) / m.WrittenBytes
	if p.server != p.Source || p.name != product {
		return m, nil
	}
	l.limit, l.secs = m.IOPS/2, o.rpoSeconds
	if m.Replication.RPO, err = measureRPO(ctx, o, l, t); err != nil {
		return m, err
	}
	return m, p.settle(ctx)
}

// measureRPO polls the lag while a job runs at a limited rate.
func measureRPO(ctx context.Context, o options, l load, t *target) (*rpo, error) {
	r := &rpo{LimitIOPS: l.limit}
	done := make(chan error, 1)
	go func() {
		m, err := measure(ctx, o, l, t)
		r.IOPS = m.IOPS
		done <- err
	}()
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for {
		_, g, err := t.replicated.Status(ctx, t.replicated.Source)
		if err == nil && g.LagSeconds == nil {
			err = errors.New("the source does not know its lag")
		}
		if err != nil {
			return nil, errors.Join(err, <-done)
		}
		r.Lags = append(r.Lags, g.GetLagSeconds())
		select {
		case err := <-done:
			return r, err
		case <-tick.C:
		}
	}
}
