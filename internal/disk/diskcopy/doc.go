// Package diskcopy makes the other site's copy of a group's disks equal to the disks here, while
// clients write to them. Both sites use it.
//
// A Work says what the other site lacks of one disk: the pending blocks, and the rest of the disk
// that has yet to be scanned. A scan turns that rest into pending blocks, step by step. It finds
// either all data, or the blocks whose checksums differ.
//
// A Queue appends a copy record to the journal for each pending range. The record has no data: the
// sender reads the disk when it ships the record. Snapshot capture journals the data instead, because
// its view of the disks does not last.
//
// # Invariants
//
//   - A block that is a hole, or equal, when it is scanned needs no copy record. The caller ships
//     every write of a client in the same stream.
//   - The journal is synced before a range counts as equal. What was read may not be durable yet,
//     and no record would repair the other site if a power cut undid it here.
//   - Progress covers only what the other site has acknowledged, so a copy can resume from any
//     Progress that was reported.
package diskcopy
