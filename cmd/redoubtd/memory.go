package main

import (
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"strconv"
	"strings"
)

// heedMemoryLimit has the garbage collector keep within what the process's control
// group may have, of which Go knows nothing: the kernel would kill the daemon for
// memory that is free. An environment with GOMEMLIMIT is obeyed.
func heedMemoryLimit() {
	if os.Getenv("GOMEMLIMIT") != "" {
		return
	}
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return
	}
	for line := range strings.Lines(string(own)) {
		if path, ok := strings.CutPrefix(line, "0::"); ok { // of version 2
			if limit := memoryLimit("/sys/fs/cgroup", strings.TrimSpace(path)); limit > 0 {
				debug.SetMemoryLimit(limit / 10 * 9) // the rest is not Go's
			}
		}
	}
}

// mostGarbage is how many bytes of garbage may gather, unless that is less than a quarter of the heap.
const mostGarbage = 256 << 20

// limitGarbage keeps a large heap from doubling between two collections. Most of it is buffers, which
// cost the collector little. percent is the present GOGC, which stays if the environment has set it.
func limitGarbage(percent int) {
	if os.Getenv("GOGC") != "" {
		return
	}
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	next := int(min(100, max(25, 100*mostGarbage/max(1, live[0].Value.Uint64()))))
	if next != percent { // Setting it stops the world.
		debug.SetGCPercent(next)
	}
	runtime.AddCleanup(new(*byte), limitGarbage, next) // after the next collection
}

// memoryLimit returns the least memory.max of a control group and those above it,
// in bytes; 0: there is none.
func memoryLimit(root, path string) (least int64) {
	for p := filepath.Clean("/" + path); ; p = filepath.Dir(p) {
		text, err := os.ReadFile(filepath.Join(root, p, "memory.max"))
		if n, perr := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil && perr == nil && (least == 0 || n < least) {
			least = n // else it is "max"
		}
		if p == "/" {
			return least
		}
	}
}
