package simulator

import (
	"strings"
	"time"
)

// stalledDisk is the storage of a node while it is slow or hung. Reads and writes reach
// only the page cache, so they are not affected.
type stalledDisk struct {
	dir      string
	syncTime time.Duration // 0 if all syncs hang
	repaired chan struct{}
}

// awaitDisk is the simulator's vfs.BeforeSync. The daemons call it.
func (s *site) awaitDisk(path string) {
	switch d := s.stalled.Load(); {
	case d == nil || !strings.HasPrefix(path+"/", d.dir+"/"):
	case d.syncTime == 0:
		<-d.repaired
	default:
		time.Sleep(d.syncTime)
	}
}

// hangDisk makes the syncs of h wait for repairDisk.
func (s *site) hangDisk(h *host) {
	if d := s.stalled.Load(); d == nil || d.syncTime > 0 {
		s.slowDisk(h, 0)
	}
}

// slowDisk makes each sync of h take syncTime, until repairDisk.
func (s *site) slowDisk(h *host, syncTime time.Duration) {
	s.stalled.Store(&stalledDisk{dir: h.dir, syncTime: syncTime, repaired: make(chan struct{})})
}

func (s *site) repairDisk() {
	if d := s.stalled.Swap(nil); d != nil {
		close(d.repaired)
	}
}
