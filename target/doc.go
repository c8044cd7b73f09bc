// Package target stores the history of protection groups at the secondary site and opens any
// point of it.
//
// A Store is one node's part of the site. It connects the subpackages: shards reads and writes
// shards, view reads points, history lists them, thin prunes them, and repair, scrub and gc keep
// the node's shard log in agreement with the catalog. Its own work is divided between these types:
//
//	sink          answers a sender's Hello (sink.go, admit.go)
//	hostGuard     detects copies of a protected host (identity.go, secondhost.go)
//	ingest        turns the deltas of streams into committed segments (ingest.go)
//	streamTable   holds the open streams (streams.go)
//	contactTable  knows how far each group's writer is, and when it last reported (contact.go)
//	spaceGuard    enforces quotas and frees space for failovers (space.go)
//	operator      pauses, resumes, unprotects and forgets groups (operate.go)
//	resyncer      starts resynchronisations (resync.go)
//	seeder        imports seeds (seed.go)
//	pointOpener   opens recovery points, and tests the newest ones (open.go, points.go)
//	comparer      serves comparisons of disks (compare.go)
//
// Each of them guards its own state. Locks are taken in this order: a group's Hello lock
// (streamTable.lockGroup), hostGuard.mu, streamTable.mu or contactTable.mu, stream.mu. Of these,
// only the Hello lock is held while waiting for the network.
package target
