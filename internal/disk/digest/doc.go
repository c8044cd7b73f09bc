// Package digest stores the sums of the 1 MiB chunks of disks, so that a repeated comparison
// reads only what has changed, and a difference can be attributed to one site.
//
// A stored sum is only ever the result of reading the chunk. It is a cache: when one is missing,
// damaged or in doubt, the chunk is read again. The two kinds of disk differ in how a sum is
// known to be current:
//
//   - A Tracker follows disks that are written to. Each write sets a bit for its chunks in
//     memory; nothing is hashed on the write path. The bits are saved by a clean close, and
//     without them all sums are discarded. Changes that bypass the daemon set no bit, so each sum
//     carries the generation in which it was read, and a reader names the oldest it trusts.
//   - A Memo serves recovery points. Their data never changes, so a sum is stored with a
//     fingerprint of the writes that make up the chunk, and holds wherever the fingerprint does.
//
// Both also store the sums of each chunk's 4 KiB blocks, and know in the same way which of those are
// current. Scattered writes touch nearly every chunk, but only the written blocks are read again.
//
// The files are described in docs/internals/formats/digests.md.
package digest
