package main

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"slices"
	"time"
)

// schedule runs the jobs in their order, several at a time, and reports each result
// from the calling goroutine.
//
// Some tests mostly wait and others use a whole core, so no fixed number suits all.
// The limit starts at one test for each core, grows while the cores have idle time,
// and shrinks while they have none, which keeps timeouts in the product from firing.
//
// The long tier never has more than one test for each core. Its tests wait together while
// the first installs a guest's system, and then each needs a core for many minutes.
func schedule(ctx context.Context, jobs []job, maxJobs int, idleShare func() float64, run func(job) result, report func(result)) {
	minJobs := min(maxJobs, runtime.GOMAXPROCS(0))
	limit, running, runningLong := minJobs, 0, 0
	jobs = slices.Clone(jobs)
	mayStart := func(j job) bool { return j.group.tier != long || runningLong < minJobs }
	done := make(chan result)
	tick := time.NewTicker(500 * time.Millisecond)
	defer tick.Stop()
	for {
		for running < limit && ctx.Err() == nil {
			i := slices.IndexFunc(jobs, mayStart)
			if i < 0 {
				break
			}
			if running++; jobs[i].group.tier == long {
				runningLong++
			}
			go func(j job) { done <- run(j) }(jobs[i])
			jobs = slices.Delete(jobs, i, i+1)
		}
		if running == 0 {
			return
		}
		select {
		case r := <-done:
			if running--; r.group.tier == long {
				runningLong--
			}
			if ctx.Err() == nil {
				report(r)
			}
		case <-tick.C:
			switch idle := idleShare(); {
			case idle > 0.2:
				limit = min(maxJobs, running+1)
			case idle < 0.05:
				limit = max(minJobs, min(limit, running)-1)
			}
		}
	}
}

// cpuMeter holds the last reading of /proc/stat, in clock ticks.
type cpuMeter struct{ idle, total uint64 }

// idleShare returns how much of the time since the last call the cores had nothing
// to do, from 0 to 1. It returns 0 if the kernel does not report it.
func (m *cpuMeter) idleShare() float64 {
	stat, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0
	}
	var user, nice, system, idle, ioWait, irq, softIRQ uint64
	if _, err := fmt.Sscanf(string(stat), "cpu %d %d %d %d %d %d %d", &user, &nice, &system, &idle, &ioWait, &irq, &softIRQ); err != nil {
		return 0
	}
	before := *m
	m.idle = idle + ioWait
	m.total = m.idle + user + nice + system + irq + softIRQ
	if m.total <= before.total || m.idle < before.idle {
		return 0
	}
	return float64(m.idle-before.idle) / float64(m.total-before.total)
}
