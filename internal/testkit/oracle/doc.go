// Package oracle is the judge of Redoubt: it knows, independently of the product, what
// every disk of a group must hold at every position of history.
//
// A Model keeps the disks' base images and a log of every change, in files of its own. A
// Relay sits between any NBD client, a kernel file system included, and the real export;
// it passes changes on one at a time across all disks of the group, so that the order it
// records is the order of the group's LSNs. So load through it is for correctness, not
// speed. A Workload makes seeded changes. A Client is a small NBD client.
//
//   - Writes are cut at multiples of 256 KiB of the disk, where the server cuts them too:
//     each piece has an LSN of its own.
//   - Other records (the initial copy's, bookmarks) take LSNs too, so change n is not LSN
//     n. An anchor asks for the writer's head once, at a quiet moment; the next anchor's
//     drift is zero, positive by the records that were no changes, or negative when an
//     acknowledged change is lost.
//   - At most one change is of unknown fate: when the upstream dies, the relay stops
//     everything. Errors that mean "nothing was changed" (EPERM, ENOSPC, EINVAL, ENOTSUP,
//     ESHUTDOWN) are not recorded.
//
// The package shares nothing with the product but the nouns of the root package: no
// journal, no index, and no lineage walk, because a mistake there must not hide in the
// judge.
package oracle
