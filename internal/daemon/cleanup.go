package daemon

import (
	"context"
	"errors"
	"sync"
)

// cleanup runs what was added, the last first.
type cleanup struct{ steps []func() error }

func (c *cleanup) add(f func() error) { c.steps = append(c.steps, f) }

func (c *cleanup) run() error {
	var err error
	for i := len(c.steps) - 1; i >= 0; i-- {
		err = errors.Join(err, c.steps[i]())
	}
	return err
}

// inBackground begins run; stop ends it and waits.
func inBackground(run func(context.Context)) (stop func() error) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { run(ctx) })
	return func() error {
		cancel()
		running.Wait()
		return nil
	}
}
