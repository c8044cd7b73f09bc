package export

import (
	"os"
	"sync"
)

// reservedDescriptors is enough to open the journal, the disks and the socket of a typical group.
const reservedDescriptors = 32

// A descriptorReserve sets file descriptors aside for a failover. The zero value is empty.
type descriptorReserve struct {
	mu   sync.Mutex
	held []*os.File
}

// makeRoom gives up the reserve if the process is short of descriptors, and otherwise fills it.
func (r *descriptorReserve) makeRoom() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.held) < 2*reservedDescriptors { // The second half shows that as many are free.
		f, err := os.Open(os.DevNull)
		if err != nil {
			r.shrink(0)
			return
		}
		r.held = append(r.held, f)
	}
	r.shrink(reservedDescriptors)
}

// close gives up the reserve.
func (r *descriptorReserve) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.shrink(0)
}

func (r *descriptorReserve) shrink(n int) {
	for _, f := range r.held[n:] {
		_ = f.Close() // nothing was written
	}
	r.held = r.held[:n]
}
