package source

// The lag of a captured group is the age of its newest stored cut, and must not begin again at zero
// after a restart. After a crash it can be too high until the next cut is stored.

func (c *capturer) restoreLag() {
	saved, _, _ := loadState[captureState](c.core, captureKey) // the first cut reports an error
	c.mu.Lock()
	defer c.mu.Unlock()
	if saved.Stored.After(c.host.Now()) {
		return // the clock was set back, and this time would hide any lag
	}
	if saved.Epoch == c.journal.Epoch() && saved.Stored.After(c.st.NewestStored) {
		c.st.NewestStored = saved.Stored
	}
}

// saveLag does not wait for another task's cut, whose holder may be waiting for the capturer to stop.
func (c *capturer) saveLag() {
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	default:
		return
	}
	saved, _, err := loadState[captureState](c.core, captureKey)
	if stored := c.status().NewestStored; err == nil && saved.Epoch == c.journal.Epoch() && stored.After(saved.Stored) {
		saved.Stored = stored
		_ = c.putState(captureKey, saved) // a failure is no worse than a crash
	}
}
