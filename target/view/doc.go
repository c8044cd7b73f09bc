// Package view reads the disks of a group as they were at a recovery point.
//
// A View is the list of index runs that make its prefix of the history, and the packs below
// them (lookup.go); nothing is copied to open it.
//
// What is read is fetched in blocks from the shards, checked against the sum that was
// made where it entered Redoubt, and cached for all Views of the node. A block
// that does not match although all chunks did is tried without each shard in turn; then it
// is an error. The lease that keeps retention from taking the point away belongs to the
// Store.
//
//   - Random reads (part.go) fetch and cache only what they need of a block that is not
//     compressed: a short write whole, and a range of a long one. If that cannot be
//     verified, they fetch the block.
//   - Large reads (bulk.go) join the blocks that they want of one segment into ranges of
//     at most 1 MiB, eight under way, and go past the cache, which a reader that reads
//     everything once would only empty.
//   - A scan of a whole disk (scan.go) goes by windows of 32 MiB, two in memory at most,
//     and delivers extents in the disk's order. A reader that stops holds everything back.
//   - Sequential readers are served ahead (ahead.go): after three reads in a row up to
//     8 MiB are brought into the cache, with some slack for readers that have many
//     requests under way.
//   - Large ranges are read past the page cache, which costs up to twenty times the
//     processor time of a direct read. A direct read that fails or does not match is done
//     again through the cache, and only that is judged: no file system's way with direct
//     reads is taken for corruption.
package view
