package metrics

import (
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// nodeShelf has what the catalog, and this node, say of the nodes of the secondary site.
func nodeShelf() shelf[*adminv1.ClusterNode] {
	type node = *adminv1.ClusterNode
	s := shelf[node]{prefix: "redoubt_node_", labels: []string{"node", "state", "domain"}}
	s.gauge("alive", "1 if the node responds to the node that reports this metric.", func(n node) (float64, bool) { return truth(n.Alive) })
	s.gauge("failed", "1 if the node's shard storage has failed, until the node is restarted.", func(n node) (float64, bool) { return truth(n.Failed != "") })
	s.gauge("voter", "1 if the node has a vote in Raft.", func(n node) (float64, bool) { return truth(n.Voter) })
	s.gauge("groups", "Groups whose writes the node receives.", func(n node) (float64, bool) { return float64(len(n.Groups)), true })
	s.gauge("shards", "Shards assigned to the node.", func(n node) (float64, bool) { return known(n.Shards) })
	s.gauge("shard_bytes", "Size of the shards assigned to the node.", func(n node) (float64, bool) { return known(n.ShardBytes) })
	s.gauge("shards_coming", "Shards being moved to the node.", func(n node) (float64, bool) { return known(n.ShardsComing) })
	s.gauge("shards_going", "Shards being moved off the node.", func(n node) (float64, bool) { return known(n.ShardsGoing) })
	s.gauge("free_bytes", "Free space for shards on the node.", func(n node) (float64, bool) { return float64(n.GetFreeBytes()), n.FreeBytes != nil })
	s.gauge("size_bytes", "Size of the node's file system for shards.", func(n node) (float64, bool) { return float64(n.SizeBytes), n.FreeBytes != nil })
	return s
}

// healingShelf has how a master target keeps its shards whole.
func healingShelf() shelf[*adminv1.Healing] {
	type healing = *adminv1.Healing
	s := shelf[healing]{prefix: "redoubt_"}
	s.gauge("repair_missing_segments", "Segments whose shard on this node must be rebuilt.", func(h healing) (float64, bool) { return known(h.Repair.MissingSegments) })
	s.gauge("repair_missing_bytes", "Size of the shards that must be rebuilt.", func(h healing) (float64, bool) { return known(h.Repair.MissingBytes) })
	s.gauge("repair_bare_segments", "Segments awaiting repair that have no redundancy left.", func(h healing) (float64, bool) { return known(h.Repair.BareSegments) })
	s.gauge("repair_failed_segments", "Segments whose repair failed because too few shards were readable.", func(h healing) (float64, bool) { return known(h.Repair.FailedSegments) })
	s.gauge("repair_bytes_per_second", "Current rate at which shards are rebuilt.", func(h healing) (float64, bool) { return known(h.Repair.BytesPerSecond) })
	s.gauge("repair_allowed_bytes_per_second", "Current rate limit for repair; lower while replication is busy.", func(h healing) (float64, bool) { return known(h.Repair.AllowedBytesPerSecond) })
	s.gauge("repair_eta_seconds", "Estimated time until repair finishes.", func(h healing) (float64, bool) { return h.Repair.GetEtaSeconds(), h.Repair.EtaSeconds != nil })
	s.gauge("ingest_lag_seconds", "Age of the oldest write that any node has received but not yet stored.", func(h healing) (float64, bool) { return known(h.Repair.IngestLagSeconds) })
	s.counter("repaired_shards_total", "Shards rebuilt.", func(h healing) uint64 { return h.Repair.RepairedShards })
	s.counter("repaired_bytes_total", "Bytes of shards rebuilt.", func(h healing) uint64 { return h.Repair.RepairedBytes })
	s.gauge("scrub_running", "1 while a scrub is running.", func(h healing) (float64, bool) { return truth(h.Scrub.Running) })
	s.gauge("scrub_done_bytes", "Bytes read by the current or last scrub.", func(h healing) (float64, bool) { return known(h.Scrub.DoneBytes) })
	s.gauge("scrub_stored_bytes", "Bytes that a complete scrub must read.", func(h healing) (float64, bool) { return known(h.Scrub.TotalBytes) })
	s.gauge("scrub_finished_timestamp_seconds", "Unix time at which the last complete scrub finished.", func(h healing) (float64, bool) { return unixTime(h.Scrub.GetFinished()) })
	found := func(name, help string, get func(*adminv1.ScrubFindings) uint64) {
		s.gauge("scrub_found_"+name, help, func(h healing) (float64, bool) { return known(get(h.Scrub.GetFound())) })
	}
	found("rotten_shards", "Corrupt shards found by the current or last scrub.", (*adminv1.ScrubFindings).GetRotten)
	found("missing_shards", "Missing shards found by the current or last scrub.", (*adminv1.ScrubFindings).GetMissing)
	found("orphan_shards", "Orphaned shards (part of no known segment) found and kept by the current or last scrub.", (*adminv1.ScrubFindings).GetOrphans)
	found("deleted_shards", "Orphaned shards (part of no known segment) deleted by the current or last scrub.", (*adminv1.ScrubFindings).GetDeleted)
	found("damaged_files", "Damaged shard log files repaired by the current or last scrub.", (*adminv1.ScrubFindings).GetFiles)
	found("damaged_runs", "Corrupt index files found by the current or last scrub.", (*adminv1.ScrubFindings).GetRuns)
	return s
}

// certificateShelf has when certificates end.
func certificateShelf() shelf[*adminv1.Certificate] {
	s := shelf[*adminv1.Certificate]{prefix: "redoubt_certificate_", labels: []string{"holder", "kind"}}
	s.gauge("expiry_timestamp_seconds", "Unix time at which the certificate expires.", func(c *adminv1.Certificate) (float64, bool) { return unixTime(c.GetExpires()) })
	return s
}
