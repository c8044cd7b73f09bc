// Package shards is where the shards of segments lie and how they get there: erasure
// coding, placement on the nodes, and reads and writes of shards on this node and the
// others.
//
// A Site puts a shard on a node, reads a range of a segment from the nodes that have it,
// or computes it from others, and answers the same calls of other nodes. The node that
// holds a shard verifies it before it answers, because the decoder accepts anything. A
// damaged shard no longer counts as stored, so that it is repaired, but its good chunks stay
// in use: stripes.go combines the good parts of all shards. Nodes that are up and said to
// have their shard are asked first, then the rest: a node that was restarted fails its first
// call and may be up by now.
//
// Placement is a layout of 128 segments: each takes the nodes that have got least so far,
// but no more than m of a failure domain if the nodes allow that. Rotation over the list
// is uneven as soon as domains differ in size, and hashing spreads by 10 % at ten nodes.
// While so many nodes are down that domains cannot be kept, redundancy goes first. All
// nodes count alike, whatever their free space.
//
// A segment may be thinned or move while it is read, so a read that failed looks into the
// catalog again, behind a barrier. Without a majority that brings no news; after one wait
// in vain the next readers hear of their error at once.
package shards
