package pace

import (
	"context"
	"sync"

	"github.com/redoubt-dr/redoubt/internal/base/throttle"
)

// Pacer holds work to a rate that may change. Methods may be called
// concurrently; several may wait.
type Pacer struct {
	limit throttle.Limiter

	mu   sync.Mutex
	rate int64 // bytes a second
	why  string
}

// pacePiece is what passes at once, in bytes: the rate may change in between.
const pacePiece = 256 << 10

// New returns a Pacer that lets perSecond bytes a second pass, at least one.
func New(perSecond int64) *Pacer { return &Pacer{rate: max(1, perSecond)} }

// Set changes the rate, in bytes a second, for what passes from now on, and says
// why. Below 1 it is 1.
func (p *Pacer) Set(perSecond int64, why string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rate, p.why = max(1, perSecond), why
}

// Allowed returns the bytes a second that may pass, and why it is that many.
func (p *Pacer) Allowed() (int64, string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.rate, p.why
}

// Wait returns when n bytes may pass, or with the error of ctx.
func (p *Pacer) Wait(ctx context.Context, n int64) error {
	for ; n > 0; n -= pacePiece {
		rate, _ := p.Allowed()
		if p.limit.Wait(ctx, min(n, pacePiece), rate) != nil {
			break
		}
	}
	return ctx.Err()
}
