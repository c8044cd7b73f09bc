// Package rpc carries calls between nodes: many requests and answers at once over one
// connection of wire frames. Deadlines and cancels travel, root sentinels survive the
// trip. It is for shards and Raft proposals of up to MaxBody bytes, not for operators.
//
//   - A peer has two connections, one for bodies from 32 KiB on: a Raft proposal does not
//     wait behind a shard of megabytes.
//   - A call is never tried twice. A lost connection is redoubt.ErrUnavailable, "done or
//     not, unknown"; only the caller knows whether its call is idempotent.
//   - A dead peer costs a caller its own deadline. While calls wait there is a ping each
//     second, and after 5 s of silence the connection has failed.
//   - Deadlines travel as a duration, because clocks of two hosts differ.
//   - At the server at most 1024 calls and 256 MiB of bodies per connection are under way;
//     beyond, requests wait unread.
//   - Memory is recycled where both sides say so: a handler that only borrows the body
//     (HandleBorrowed) or lends its answer (HandleLent), a caller that frees the answer
//     (CallPart).
package rpc
