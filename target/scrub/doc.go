// Package scrub reads everything that a node keeps, again and again, so that corruption of
// data that is never read is found while it can still be rebuilt: every record and file of
// the shard log, and every block of the index. The page cache is dropped for what is read,
// or memory would be verified. Its place survives a restart (docs/internals/formats/scrub.md).
//
// A shard that does not match, or that the disk cannot read, is marked and repaired at
// once; a footer is written again from the records; a run of the index is dropped and
// merged again.
//
// It deletes shards that no manifest will ever name. A shard that is not named may be on
// its way to a commit, or the node's catalog may be behind, so it is deleted only if
// another delta is committed at its ordinal, or its epoch is over and has fewer segments,
// which the catalog can never take back; and only when that has been known for an hour,
// because a rewrite puts a shard with another checksum at the ordinal shortly before its
// commit.
package scrub
