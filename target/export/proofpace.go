package export

import (
	"context"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

const (
	// proofPause is how many times as long as a step took a proof pauses for busy clients.
	proofPause = 9
	// A pause is bounded in time and in requests, because a digest.WriteLog must remember its writes.
	maxProofPause    = 5 * time.Second
	maxPauseRequests = 64 << 10
	// Clients are busy if they send a request every busyInterval, on average.
	busyInterval = 20 * time.Millisecond
	// busyPoll is how often a pause checks that they still are.
	busyPoll = 500 * time.Millisecond
)

// proofPacer makes a proof give way to busy clients, unless an operator is waiting for it. A proof
// may hash all disks on all processors, just when the guests start after a failover.
// It is for one goroutine.
type proofPacer struct {
	requests func() uint64 // counts the requests of clients
	urgent   func() bool

	since time.Time // when clientsBusy was last called
	seen  uint64    // requests until then
}

// begin is called before the first step. It gives the clients of newly opened disks time to connect.
func (p *proofPacer) begin(ctx context.Context) {
	p.since, p.seen = time.Now(), p.requests()
	p.pause(ctx, maxProofPause)
}

// step is called between two steps.
func (p *proofPacer) step(ctx context.Context) {
	if took := time.Since(p.since); p.clientsBusy() {
		p.pause(ctx, min(proofPause*took, maxProofPause))
	}
}

func (p *proofPacer) pause(ctx context.Context, limit time.Duration) {
	for end := p.seen + maxPauseRequests; limit > 0 && p.seen < end && !p.urgent(); limit -= busyPoll {
		if uptime.Sleep(ctx, min(limit, busyPoll)) != nil || !p.clientsBusy() {
			return
		}
	}
}

// clientsBusy reports whether clients were busy since the last call.
func (p *proofPacer) clientsBusy() bool {
	since, seen := p.since, p.seen
	p.since, p.seen = time.Now(), p.requests()
	return p.seen-seen > uint64(p.since.Sub(since)/busyInterval)
}
