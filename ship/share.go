package ship

import (
	"context"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/slab"
)

// shareEach bounds the bytes of deltas that one identity has on their way into a
// receiver, over all of its connections: a frame says how long it is before it
// comes, and may never come. It holds two of the largest.
const shareEach = 2 * MaxDeltaSize

// shares are the bounds of those who are connected. Methods may be called concurrently.
type shares struct {
	mu sync.Mutex
	of map[pki.Identity]*share
}

type share struct {
	room  *semaphore.Weighted
	users int
}

func (s *shares) enter(peer pki.Identity) *share {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.of[peer]
	if h == nil {
		h = &share{room: semaphore.NewWeighted(shareEach)}
		s.of[peer] = h
	}
	h.users++
	return h
}

func (s *shares) leave(peer pki.Identity) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if h := s.of[peer]; h.users > 1 {
		h.users--
		return
	}
	delete(s.of, peer)
}

// bodies gives the memory of one connection's frames, within the share.
type bodies struct {
	ctx   context.Context
	share *share
	held  int64
	last  []byte // the buffer that holds what take returned last
}

// take returns n bytes when the share has room for them. After the end of ctx it
// does not wait: nothing will be read.
func (b *bodies) take(n int) []byte {
	if n >= slab.Min && b.share.room.Acquire(b.ctx, int64(n)) == nil {
		b.held += int64(n)
	}
	b.last = slab.Get(saltRoom + n + saltLen)
	return b.last[saltRoom : saltRoom+n]
}

// done says that the frame before is somebody else's to bound.
func (b *bodies) done() {
	b.share.room.Release(b.held)
	b.held, b.last = 0, nil
}
