package blockdev

func (g *Group) kickSyncer() { g.syncNow.Ring() }

func (g *Group) freeSpareChunks() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.backlog.empty() { // else syncs come too often to tell what is spare
		g.chunks.shrink()
	}
}

// syncBackings makes everything that was written before the call durable. Only
// one runs at a time.
func (g *Group) syncBackings() error {
	g.freeSpareChunks()
	g.mu.Lock()
	upTo := g.written
	if upTo == g.applied {
		g.mu.Unlock()
		return nil
	}
	g.syncing, g.unsynced = g.unsynced, 0
	g.since.beginSync()
	g.mu.Unlock()
	for _, v := range g.volumes() {
		if !v.disk.touched.Swap(false) {
			continue
		}
		if err := g.retryWhileFull(v.disk.backing.Sync); err != nil {
			return err
		}
	}
	if err := g.j.SetApplied(upTo); err != nil {
		return err
	}
	g.mu.Lock()
	g.applied, g.syncing = upTo, 0
	g.since.synced()
	if !g.backlog.empty() {
		g.kickApplier() // it may wait for this sync, see regulate
	}
	g.wake()
	g.mu.Unlock()
	return nil
}
