package source

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/ship"
)

// hungTenant is a VM whose hypervisor takes no cut until answer is closed.
type hungTenant struct {
	vmTenant
	group  Premises
	answer chan struct{}
	fenced atomic.Bool // as of the last Changed
}

func (h *hungTenant) Changed() { h.fenced.Store(h.group.Role().Mode == ModeFenced) }

func (h *hungTenant) Cut(ctx context.Context, since string, disks []string) (capture.Cut, error) {
	<-h.answer
	return h.Machine.Cut(ctx, since, disks)
}

func TestTenantLearnsOfAFenceWhileACutHangs(t *testing.T) {
	withCaptureBed(t, &cutSite{}, func(b *captureBed) {
		vm := &hungTenant{vmTenant: vmTenant{Machine: b.vm}, answer: make(chan struct{})}
		defer close(vm.answer)
		b.stop()
		b.cfg.Tenant = func(_ redoubt.GroupID, g Premises) Tenant { vm.group = g; return vm }
		b.write("vda", 0, 4096)
		b.start()
		time.Sleep(2 * cutEvery)
		b.must(b.group.fenced().enter(ship.Welcome{Epoch: 2, Writer: "target/t1"}))
		if synctest.Wait(); !vm.fenced.Load() {
			b.Error("the tenant has not been told of the fence")
		}
	})
}
