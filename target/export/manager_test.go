package export

import "testing"

// Production's goroutines may ask for the group's lock at any time, also while Close waits for them.
func TestCloseWhileProductionTakesTheLock(t *testing.T) {
	s := newOneNode(t)
	s.failOver()
	p, err := s.m.production("g")
	s.check(err)
	p.wg.Go(func() {
		<-p.ctx.Done()
		for range 100_000 {
			if unlock, err := p.node.lock(p.ctx, "g"); err == nil {
				unlock()
			}
		}
	})
	s.stop()
}
