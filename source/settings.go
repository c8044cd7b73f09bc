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

// watchSetting returns the value of a setting, and a context that is cancelled when it changes.
// The caller must call release.
func watchSetting[T comparable](ctx context.Context, c *core, of func(*settings) T) (value T, holds context.Context, release func()) {
	c.watchMu.Lock()
	defer c.watchMu.Unlock()
	value = of(c.settings())
	holds, cancel := context.WithCancel(ctx)
	w := &settingWatch{differs: func(s *settings) bool { return of(s) != value }, cancel: cancel}
	if c.watches == nil {
		c.watches = map[*settingWatch]bool{}
	}
	c.watches[w] = true
	return value, holds, func() {
		cancel()
		c.watchMu.Lock()
		defer c.watchMu.Unlock()
		delete(c.watches, w)
	}
}

// whileSet runs task in the background while a setting is not zero. When the setting changes, it
// cancels the task and restarts it with the new value. wg is released once ctx is done and the task
// has returned. A setting that is zero, as most are, needs no goroutine.
func whileSet[T comparable](ctx context.Context, wg *sync.WaitGroup, c *core, of func(*settings) T, task func(context.Context, T)) {
	if ctx.Err() != nil {
		return
	}
	value, holds, release := watchSetting(ctx, c, of)
	wg.Add(1)
	next := func() {
		defer wg.Done()
		<-holds.Done()
		release()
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
