// Package gc collects garbage in a node's shard log: shards that the catalog names no
// more, and never will again. A Claim is the judgement, which the scrub asks for, too; the
// Collector forgets what is dead and gives back the space.
//
// This node's copy of the catalog may be behind: what it says is true from then on, what
// it does not say proves nothing. So a shard whose place is taken by another delta, or of
// whose segment nothing is left, is dead; one that is not named may be on its way to a
// commit or to a new home. Therefore the order is: the list of shards, a barrier, then the
// judgement again.
//
// A shard of a group whose name another one has taken is dead, too: a shard is stored
// after its group is committed, so behind the barrier another UUID under its name is a
// later one.
//
// Dead shards are forgotten in memory without a tombstone: after a crash the catalog says
// again what is dead. 5 % of the log may be dead, or 15 % where holes free nothing, and
// at most 1 % while an operator wants points deleted. On a nearly full node it is less.
package gc
