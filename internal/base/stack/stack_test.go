package stack

import (
	"runtime/debug"
	"testing"
	"unsafe"
)

// descend uses a little more than n times 256 bytes of the stack.
//
//go:noinline
func descend(n int) byte {
	var frame [256]byte
	if n > 0 {
		frame[n] = descend(n - 1)
	}
	return frame[n/2]
}

func TestStackDoesNotMoveAfterGrow(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // A collection may shrink the stack.
	moved := make(chan bool)
	go func() {
		var local byte
		Grow()
		before := uintptr(unsafe.Pointer(&local))
		descend(30)
		moved <- uintptr(unsafe.Pointer(&local)) != before
	}()
	if <-moved {
		t.Error("the stack was copied again")
	}
}
