package source

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/ship"
)

// serverTenant has live cuts. While disturb is set, their reads become inexact only after the
// changes have been journaled, as when a write meets the reads for the proof.
type serverTenant struct {
	vmTenant
	disturb, disturbed atomic.Bool
}

type liveCut struct {
	capture.Cut
	server *serverTenant
}

func (s *serverTenant) Cut(ctx context.Context, since string, disks []string) (capture.Cut, error) {
	cut, err := s.Machine.Cut(ctx, since, disks)
	s.disturbed.Store(false)
	return liveCut{cut, s}, err
}

func (s *serverTenant) Leave(uint64) (bool, error) {
	s.disturbed.Store(s.disturb.Load())
	return true, nil
}

func (liveCut) Saved() {}

func (c liveCut) Inexact(fn func(string, redoubt.Extent)) {
	if c.server.disturbed.Load() {
		fn("vda", redoubt.Extent{Off: 1 << 20, Len: 4096})
	}
}

func TestInexactLastCutStopsNoServer(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		server := &serverTenant{vmTenant: vmTenant{Machine: b.vm}}
		b.stop()
		b.cfg.Tenant = func(redoubt.GroupID, Premises) Tenant { return server }
		b.start()
		b.settle()
		order := &ship.JobOrder{ID: 1, Limit: int64(time.Minute)}

		server.disturb.Store(true)
		if _, err := b.group.kind.stop(b.Context(), order); !errors.Is(err, errInexact) {
			b.Fatalf("stopping with an inexact cut returned %v", err)
		}
		b.must(b.group.authority.mayWrite())

		server.disturb.Store(false)
		if report, err := b.group.kind.stop(b.Context(), order); report == nil || err != nil {
			b.Fatalf("stopping with an exact cut returned %v, %v", report, err)
		}
	})
}
