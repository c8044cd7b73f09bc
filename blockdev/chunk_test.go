package blockdev

import (
	"testing"
	"time"
)

func TestOnlyFastWritersGetLargeChunks(t *testing.T) {
	r := newRig(t, GroupOptions{}, nil, 4096)
	defer r.close(t)
	c := &conn{vol: r.g.volumes()[0], in: &chunk{b: make([]byte, restChunk)}}
	for i, step := range []struct {
		filledIn   time.Duration
		need, want int
	}{
		{0, 4096, smallChunk},
		{time.Second, 4096, smallChunk},
		{time.Millisecond, 4096, largeChunk},
		{time.Second, 4096, largeChunk},
		{time.Minute, 4096, smallChunk},
		{time.Minute, smallChunk, largeChunk},
	} {
		c.now += int64(step.filledIn)
		if c.in = c.nextChunk(step.need); len(c.in.b) != step.want {
			t.Fatalf("step %d: got a chunk of %d bytes, want %d", i, len(c.in.b), step.want)
		}
	}
}
