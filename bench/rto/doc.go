// Command rto measures how long it takes from the call of a test failover to the first 4
// KiB read and the first 4 KiB write on the exported disk, over NBD, for histories and
// disks of many sizes. The history is generated into the data folders of three nodes; then
// the real daemons run on them.
//
// Nothing of the history is left out: every segment is a delta made by ship's builder, cut
// 2+1, in the shard logs; its manifest went through Raft; the index was merged by its own
// code. It is small, though: four writes of 4 KiB a segment that compress to nearly
// nothing, and 64 KiB that do not in every 64th. Reads go to those, at random points, and
// each page says which write made it. Everything is synced before the daemons start, and a
// snapshot of the catalog is made, as a node has that has run for a while. The group's
// policy keeps every write, or retention would prune the points meanwhile.
//
// With -keep one history stays in its folder, and -within makes it in several calls.
//
// With -ages it opens points of several ages, each after a start with an empty page cache,
// and fails if one is read at less than half the speed of the newest.
//
// With -page the history is spread over a year, and Chromium opens the group's page of the
// console; it fails if that takes a second.
//
// With -cost it measures what a byte of payload costs beside itself, by the length of the
// history. The segments are stand-ins: head, index entries and manifest have their real
// size and go through the real index, shard log and three Raft nodes, but the shards hold
// 512 bytes, which are taken out of the result. Left out are reads alongside ingest,
// pruning, the syncs of shard log and index, and a page cache that the history does not
// fit into.
package main
