package rescue_test

import (
	"context"
	"sync/atomic"

	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/vm/home"
	"github.com/redoubt-dr/redoubt/source"
)

// diskMeter sits between a rescue system's daemon and its disks.
type diskMeter struct {
	read      atomic.Int64 // bytes
	loseWrite atomic.Bool  // the next write reports success, and changes nothing
}

type rescueTenant interface {
	source.Tenant
	capture.Machine
	home.Machine
	FailbackConfirmed()
}

type meteredTenant struct {
	rescueTenant
	meter *diskMeter
}

func (t meteredTenant) Open(ctx context.Context, disks []string) (capture.Storage, error) {
	s, err := t.rescueTenant.Open(ctx, disks)
	if err != nil {
		return nil, err
	}
	return meteredStorage{s, s.(capture.ExclusiveStorage), t.meter}, nil
}

type meteredStorage struct {
	capture.Storage
	capture.ExclusiveStorage
	meter *diskMeter
}

func (s meteredStorage) Disk(name string) capture.Disk {
	if d := s.Storage.Disk(name); d != nil {
		return meteredDisk{d, s.meter}
	}
	return nil
}

type meteredDisk struct {
	capture.Disk
	meter *diskMeter
}

func (d meteredDisk) ReadAt(p []byte, off uint64) error {
	d.meter.read.Add(int64(len(p)))
	return d.Disk.ReadAt(p, off)
}

func (d meteredDisk) WriteAt(p []byte, off uint64) error {
	if d.meter.loseWrite.Swap(false) {
		return nil
	}
	return d.Disk.WriteAt(p, off)
}
