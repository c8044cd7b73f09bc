package source

import (
	"context"
	"sync"
)

// settings are a group's configuration as it is in force. They never change: the tuner
// replaces them.
type settings struct {
	GroupConfig
	replaced chan struct{} // closed then
}

func (c *core) settings() *settings { return c.inForce.Load() }

func (c *core) enforce(cfg GroupConfig) {
	if old := c.inForce.Swap(&settings{cfg, make(chan struct{})}); old != nil {
		close(old.replaced)
	}
}

// whileSet runs task while a setting is not zero, and anew with each value that it gets,
// until ctx is done.
func whileSet[T comparable](ctx context.Context, c *core, of func(*settings) T, task func(context.Context, T)) {
	var zero T
	for ctx.Err() == nil {
		var wg sync.WaitGroup
		s := c.settings()
		value := of(s)
		holds, end := context.WithCancel(ctx)
		if value != zero {
			wg.Go(func() { task(holds, value) })
		}
		for ; of(s) == value && ctx.Err() == nil; s = c.settings() {
			select {
			case <-s.replaced:
			case <-ctx.Done():
			}
		}
		end()
		wg.Wait()
	}
}
