package source

import (
	"time"

	"github.com/redoubt-dr/redoubt"
)

const shutdownKey = "shutdown"

// shutdownTimes records the last shutdown of the tenant for a planned failover. It is durable, so
// that a restart of the daemon does not shorten the reported outage.
type shutdownTimes struct {
	Job   uint64        `json:"job"`
	Epoch redoubt.Epoch `json:"epoch"`
	Asked time.Time     `json:"asked"`
	Took  time.Duration `json:"took,omitempty"` // 0 until the tenant is gone
}

// lastShutdown returns the record, and whether it belongs to a job of the present epoch.
func (c *core) lastShutdown(job uint64) (s shutdownTimes, ofJob bool) {
	s, _, _ = loadState[shutdownTimes](c, shutdownKey) // one that cannot be read is stored again
	return s, s.Job == job && s.Epoch == c.journal.Epoch()
}

// leave calls Tenant.Leave, and measures the shutdown. A tenant that is gone at once has no machine.
// A measurement that cannot be stored does not stop the failover.
func (c *core) leave(job uint64) (gone bool, err error) {
	now := c.host.Now()
	gone, err = c.tenant().Leave(job)
	c.tenantGone.Store(gone && err == nil)
	switch s, ofJob := c.lastShutdown(job); {
	case err != nil:
	case !gone && !ofJob:
		_ = c.putState(shutdownKey, shutdownTimes{Job: job, Epoch: c.journal.Epoch(), Asked: now})
	case gone && ofJob && s.Took == 0:
		s.Took = max(1, now.Sub(s.Asked))
		_ = c.putState(shutdownKey, s)
	}
	return gone, err
}

// downFor returns the time since a job asked the tenant to shut down, or 0 if it has not.
func (c *core) downFor(job uint64) time.Duration {
	s, ofJob := c.lastShutdown(job)
	if !ofJob {
		return 0
	}
	return max(0, c.host.Now().Sub(s.Asked))
}
