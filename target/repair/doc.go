// Package repair makes this node's part of the site fully redundant again: it finds the
// shards that the catalog names here and the shard log has not, rebuilds each from k
// others, and takes over those that are planned to move here. After a small site has grown, it
// also adds copies to the segments from before (copy.go). It goes no faster than
// ingest allows (package pace), and lets other nodes' repair read here at the same pace.
//
// Every node knows its own part from the catalog, so there is no queue. What is looked at:
// new segments at every tick, what a read or the scrub found corrupt at once, and
// everything again every 20 ticks, when a node is back, or when a scrub begins.
//
//   - That a shard is gone is told to the cluster first, so that the catalog, points and
//     the source never count on it. The same goes for a damaged shard, which stays in the
//     log until a better one is durable.
//   - If fewer than k shards are whole, the good parts of all are combined (parts.go).
//   - First come the segments that may lose the fewest further shards, then the oldest.
//   - Exactly k helpers are asked, the ones that this node reads from least at the moment;
//     each lets two repair reads at a time through its own pace, so many nodes that repair
//     at once cannot crush one.
//   - A log that has failed stops rebuilding and moving until the restart: each try would
//     read k shards for a put that is refused.
//   - A moving shard is copied from its home or computed; the old home deletes its copy
//     when the catalog has another home for it. One goroutine does both, so a shard that
//     is planned to come back is never deleted after it was found in place.
//
// A shard that cannot be rebuilt in full is stored with gaps, and counted as failed, with the
// last error.
package repair
