package metrics

import (
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// nodeShelf has what the catalog, and this node, say of the nodes of the secondary site.
func nodeShelf() shelf[*adminv1.ClusterNode] {
	type node = *adminv1.ClusterNode
	s := shelf[node]{prefix: "redoubt_node_", labels: []string{"node", "state", "domain"}}
	s.gauge("alive", "1 if the master target answers this one.", func(n node) (float64, bool) { return truth(n.Alive) })
	s.gauge("failed", "1 if its shard log has failed: it takes no shards and owns no groups until it is restarted.", func(n node) (float64, bool) { return truth(n.Failed != "") })
	s.gauge("voter", "1 if the node has a vote in Raft.", func(n node) (float64, bool) { return truth(n.Voter) })
	s.gauge("groups", "Groups that it owns.", func(n node) (float64, bool) { return float64(len(n.Groups)), true })
	s.gauge("shards", "Shards that have their home there.", func(n node) (float64, bool) { return known(n.Shards) })
	s.gauge("shard_bytes", "Bytes of shards that have their home there.", func(n node) (float64, bool) { return known(n.ShardBytes) })
	s.gauge("shards_coming", "Shards on their way to it.", func(n node) (float64, bool) { return known(n.ShardsComing) })
	s.gauge("shards_going", "Shards on their way from it.", func(n node) (float64, bool) { return known(n.ShardsGoing) })
	s.gauge("free_bytes", "Bytes that its file system has left for shards.", func(n node) (float64, bool) { return float64(n.GetFreeBytes()), n.FreeBytes != nil })
	s.gauge("size_bytes", "Size of the file system for shards.", func(n node) (float64, bool) { return float64(n.SizeBytes), n.FreeBytes != nil })
	return s
}

// healingShelf has how a master target keeps its shards whole.
func healingShelf() shelf[*adminv1.Healing] {
	type healing = *adminv1.Healing
	s := shelf[healing]{prefix: "redoubt_"}
	s.gauge("repair_missing_segments", "Segments whose shard on this master target is to be rebuilt.", func(h healing) (float64, bool) { return known(h.Repair.MissingSegments) })
	s.gauge("repair_missing_bytes", "Bytes of shards to be rebuilt.", func(h healing) (float64, bool) { return known(h.Repair.MissingBytes) })
	s.gauge("repair_bare_segments", "Segments to be repaired that are without redundancy.", func(h healing) (float64, bool) { return known(h.Repair.BareSegments) })
	s.gauge("repair_failed_segments", "Segments to be repaired of which too few shards could be read.", func(h healing) (float64, bool) { return known(h.Repair.FailedSegments) })
	s.gauge("repair_bytes_per_second", "Present rate of repair.", func(h healing) (float64, bool) { return known(h.Repair.BytesPerSecond) })
	s.gauge("repair_allowed_bytes_per_second", "Rate that ingest leaves to repair.", func(h healing) (float64, bool) { return known(h.Repair.AllowedBytesPerSecond) })
	s.gauge("repair_eta_seconds", "Time until the end of repair, at the present rate.", func(h healing) (float64, bool) { return h.Repair.GetEtaSeconds(), h.Repair.EtaSeconds != nil })
	s.gauge("ingest_lag_seconds", "Age of the oldest delta that waits for its commit.", func(h healing) (float64, bool) { return known(h.Repair.IngestLagSeconds) })
	s.counter("repaired_shards_total", "Shards rebuilt.", func(h healing) uint64 { return h.Repair.RepairedShards })
	s.counter("repaired_bytes_total", "Bytes of shards rebuilt.", func(h healing) uint64 { return h.Repair.RepairedBytes })
	s.gauge("scrub_running", "1 while a pass of the scrub is under way.", func(h healing) (float64, bool) { return truth(h.Scrub.Running) })
	s.gauge("scrub_done_bytes", "Bytes read in this pass of the scrub.", func(h healing) (float64, bool) { return known(h.Scrub.DoneBytes) })
	s.gauge("scrub_stored_bytes", "Bytes to be read in a pass of the scrub.", func(h healing) (float64, bool) { return known(h.Scrub.TotalBytes) })
	s.gauge("scrub_finished_timestamp_seconds", "Unix time of the end of the last complete pass of the scrub.", func(h healing) (float64, bool) {
		return float64(h.Scrub.GetFinished().GetSeconds()), h.Scrub.Finished != nil
	})
	found := func(name, help string, get func(*adminv1.ScrubFindings) uint64) {
		s.gauge("scrub_found_"+name, help, func(h healing) (float64, bool) { return known(get(h.Scrub.GetFound())) })
	}
	found("rotten_shards", "Corrupt shards found in this pass of the scrub.", (*adminv1.ScrubFindings).GetRotten)
	found("missing_shards", "Missing shards found in this pass of the scrub.", (*adminv1.ScrubFindings).GetMissing)
	found("orphan_shards", "Shards found in this pass of the scrub that no manifest names at present.", (*adminv1.ScrubFindings).GetOrphans)
	found("deleted_shards", "Shards deleted in this pass of the scrub, because no manifest will name them.", (*adminv1.ScrubFindings).GetDeleted)
	found("damaged_files", "Log files whose structure was repaired in this pass of the scrub.", (*adminv1.ScrubFindings).GetFiles)
	found("damaged_runs", "Corrupt runs of the index found in this pass of the scrub, to be built again.", (*adminv1.ScrubFindings).GetRuns)
	return s
}

// certificateShelf has when certificates end.
func certificateShelf() shelf[*adminv1.Certificate] {
	s := shelf[*adminv1.Certificate]{prefix: "redoubt_certificate_", labels: []string{"holder", "kind"}}
	s.gauge("expiry_timestamp_seconds", "Unix time of the end of a certificate.", func(c *adminv1.Certificate) (float64, bool) {
		return float64(c.GetExpires().GetSeconds()), c.Expires != nil
	})
	return s
}
