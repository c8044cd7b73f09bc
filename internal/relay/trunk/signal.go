package trunk

import (
	"context"
	"sync"
)

// signal is a condition variable whose waits end with a context. Its owner's lock guards it.
type signal struct{ c chan struct{} }

// next returns what the next raise closes.
func (s *signal) next() <-chan struct{} {
	if s.c == nil {
		s.c = make(chan struct{})
	}
	return s.c
}

func (s *signal) raise() {
	if s.c != nil {
		close(s.c)
		s.c = nil
	}
}

// await returns when try, which is called under mu, succeeds, or with the cause of ctx.
func (s *signal) await(ctx context.Context, mu *sync.Mutex, try func() bool) error {
	for {
		mu.Lock()
		if err := context.Cause(ctx); err != nil || try() {
			mu.Unlock()
			return err
		}
		raised := s.next()
		mu.Unlock()
		select {
		case <-raised:
		case <-ctx.Done():
		}
	}
}
