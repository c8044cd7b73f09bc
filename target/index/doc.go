// Package index says where the newest bytes of any extent lie at any point of a group's
// history.
//
// A segment's entries are a run. Runs of one epoch are merged in the background over
// aligned ranges of ordinals whose sizes are powers of the fan-in (a power of two), newer
// entries cutting away what they overwrite. So every prefix of an epoch, and with it every
// recovery point, is the overlay of O(log n) runs, each a small B-tree of checksummed
// blocks, plus one head that is visible in part. Runs are never changed; a merged run that
// is lost or corrupt is built again from smaller ones, down to the heads in the shard log.
// So they need no fsync.
//
//   - Badger with the LSN as version looks up a hundred times faster (0.002 ms against 0.2
//     ms), but takes ten times as long to build, on every node, for every write; and
//     fetching and inflating a block takes a millisecond anyway. Real writes are extents
//     that overlap, too: each would have to split its neighbours. The comparison used
//     aligned 4 KiB writes, which suit Badger best. A fan-in of 2 takes five times as long
//     to build as one of 4.
//   - Big runs are written by a lane of their own, so that small merges never wait.
//   - In memory a run takes twelve bytes, which is four for each segment of the history.
//   - Merged runs hold no LSNs: a prefix ends inside one segment only, which is read from
//     its head.
//   - A run of which all segments are gone is removed; a file of which less than half is
//     still named is written again without their entries. Without this a group that is
//     written to all day adds some 600 MB of runs a day.
//
// Known room: a 4 KiB leaf is kept decoded as 20 KiB; searched in its encoded form, the
// same memory would hold five times the blocks.
package index
