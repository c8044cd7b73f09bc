package target

import (
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/target/gc"
	"github.com/redoubt-dr/redoubt/target/index"
	"github.com/redoubt-dr/redoubt/target/repair"
	"github.com/redoubt-dr/redoubt/target/scrub"
	"github.com/redoubt-dr/redoubt/target/segment"
	"github.com/redoubt-dr/redoubt/target/shards"
	"github.com/redoubt-dr/redoubt/target/view"
)

// Stats are figures of a node's Store since it was opened.
type Stats struct {
	Streams  int    // groups that ship to this node now
	Segments uint64 // made durable by this node as the owner
	Degraded uint64 // of these, without all of their shards at first
	BytesIn  uint64 // encoded bytes of deltas received
	Shards   shards.Stats
	Repair   repair.Stats
	Garbage  gc.Stats
	Down     []redoubt.NodeID // nodes that do not answer this node
	Log      segment.Stats
	Index    index.Stats
	Views    view.Stats
}

// Stats returns the present figures.
func (s *Store) Stats() Stats {
	in := s.ingest
	return Stats{Streams: len(s.streams.all()), Segments: in.writer.segments.Load(), Degraded: in.writer.degraded.Load(), BytesIn: in.bytesIn.Load(),
		Shards: s.shards.Stats(), Repair: s.repair.Stats(), Garbage: s.garbage.Stats(), Down: s.peers.Down(),
		Log: s.log.Stats(), Index: s.idx.Stats(), Views: s.views.Stats()}
}

// Report is what Verify found in a node's folder.
type Report struct {
	Shards segment.Report
	Index  index.Report
	Scrub  string // what is wrong with the place of the scrub; it begins again then
}

// Verify reads and checks everything in a store's folder, offline or beside the
// running daemon. It changes nothing.
func Verify(fs vfs.FS, dir string) (Report, error) {
	var r Report
	var err error
	if r.Shards, err = segment.Verify(fs, filepath.Join(dir, "shards")); err != nil {
		return r, err
	}
	if r.Index, err = index.Verify(fs, filepath.Join(dir, "index")); err != nil {
		return r, err
	}
	if _, err := scrub.Load(fs, filepath.Join(dir, scrub.FileName)); err != nil {
		r.Scrub = err.Error()
	}
	return r, nil
}
