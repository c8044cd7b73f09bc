// Package stack enlarges a goroutine's stack in advance.
package stack

// reserve is enough for a read that crosses the network or reaches a shard.
const reserve = 12 << 10

// Grow enlarges the stack of a new goroutine that is about to make deep calls. The runtime would
// otherwise double it several times, and adjust every frame each time. For a goroutine that answers
// one small request, that is a large part of the work.
func Grow() { fill(0) }

// fill takes an index so that the compiler cannot remove its array.
//
//go:noinline
func fill(i int) byte {
	var frame [reserve]byte
	frame[i] = 1
	return frame[i/2]
}
