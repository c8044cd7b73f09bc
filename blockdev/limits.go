package blockdev

import "time"

// SetLimits changes GroupOptions.MemoryLimit and FullWait while the disks are used, and
// gives SyncBytes and BacklogBytes their defaults for the journal as it is now.
func (g *Group) SetLimits(memory int64, fullWait time.Duration) {
	o := GroupOptions{MemoryLimit: memory}
	o.setDefaults(g.j.Stats().MaxBytes)
	g.mu.Lock()
	g.o.MemoryLimit, g.o.FullWait, g.o.SyncBytes = o.MemoryLimit, fullWait, o.SyncBytes
	g.room = roomFor(&g.o, g.j.Stats())
	g.wake()
	g.mu.Unlock()
	g.chunks.mu.Lock()
	g.chunks.keep = int(o.MemoryLimit / 2 / largeChunk)
	g.chunks.mu.Unlock()
}

// SetReadMemory changes ServerOptions.ReadMemory while the server runs.
func (s *Server) SetReadMemory(n int64) {
	o := ServerOptions{ReadMemory: n}
	o.setDefaults()
	s.reads.resize(o.ReadMemory)
}
