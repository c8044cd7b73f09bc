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
	c.watchMu.Lock()
	defer c.watchMu.Unlock()
	s := &settings{cfg, make(chan struct{})}
	if old := c.inForce.Swap(s); old != nil {
		close(old.replaced)
	}
	for w := range c.watches {
		if w.differs(s) {
			w.cancel()
		}
	}
}

// settingWatch cancels a context when one setting changes.
type settingWatch struct {
	differs func(*settings) bool
	cancel  context.CancelFunc
}

// whileSet runs task in the background while a setting is not zero. When the setting changes, it
// cancels the task and restarts it with the new value. wg is released once ctx is done and the task
// has returned. A setting that is zero, as most are, needs no goroutine.
func whileSet[T comparable](ctx context.Context, wg *sync.WaitGroup, c *core, of func(*settings) T, task func(context.Context, T)) {
	if ctx.Err() != nil {
		return
	}
	holds, cancel := context.WithCancel(ctx)
	c.watchMu.Lock()
	value := of(c.settings())
	w := &settingWatch{differs: func(s *settings) bool { return of(s) != value }, cancel: cancel}
	if c.watches == nil {
		c.watches = map[*settingWatch]bool{}
	}
	c.watches[w] = true
	c.watchMu.Unlock()
	wg.Add(1)
	next := func() {
		defer wg.Done()
		<-holds.Done()
		c.watchMu.Lock()
		delete(c.watches, w)
		c.watchMu.Unlock()
		whileSet(ctx, wg, c, of, task)
	}
	var zero T
	if value == zero {
		context.AfterFunc(holds, next)
		return
	}
	go func() {
		task(holds, value)
		next()
	}()
}
