package complaint

import (
	"log/slog"
	"sync"
	"time"
)

const (
	// again is how often a cause is told that lasts.
	again = time.Minute
	// maxCauses bounds those that are remembered; what comes beside them goes by an Account.
	maxCauses = 256
)

// Causes says what many suffer from at once, such as a site that is away: a cause
// in full when it comes, and then once a minute with the number of times that it
// was met again. The zero Causes is ready; methods may be called concurrently.
type Causes struct {
	mu     sync.Mutex
	known  map[string]*cause
	others Account
}

type cause struct {
	said  time.Time
	again int // met since then
}

// Warn logs msg and args, unless the same cause was logged within the last minute.
func (c *Causes) Warn(log *slog.Logger, now time.Time, why, msg string, args ...any) {
	c.mu.Lock()
	k := c.known[why]
	if k != nil && now.Sub(k.said) < again && !now.Before(k.said) {
		k.again++
		c.mu.Unlock()
		return
	}
	if k == nil && len(c.known) >= maxCauses {
		c.forget(now)
	}
	switch {
	case k != nil:
		args = append(args, "repeated", k.again)
		*k = cause{said: now}
	case len(c.known) < maxCauses:
		if c.known == nil {
			c.known = map[string]*cause{}
		}
		c.known[why] = &cause{said: now}
	default:
		c.mu.Unlock()
		c.others.Warn(log, now, msg, args...)
		return
	}
	c.mu.Unlock()
	log.Warn(msg, args...)
}

// forget drops the causes that were not told lately; the caller holds mu.
func (c *Causes) forget(now time.Time) {
	for why, k := range c.known {
		if now.Sub(k.said) >= again {
			delete(c.known, why)
		}
	}
}
