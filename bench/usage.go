package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt/demo/site"
)

// cpuSeconds returns the processor time of the daemons that are running.
func cpuSeconds(daemons ...*site.Node) float64 { return processSeconds(pidsOf(daemons)) }

func pidsOf(daemons []*site.Node) (pids []int) {
	for _, n := range daemons {
		pids = append(pids, n.Pid())
	}
	return pids
}

// processSeconds reads the counter that schedstat shows, in nanoseconds, but includes threads that have exited.
func processSeconds(pids []int) (sum float64) {
	const cpuClockSched = 2 // see clock_getcpuclockid(3)
	for _, pid := range pids {
		var t unix.Timespec
		if pid != 0 && unix.ClockGettime(int32(^pid<<3|cpuClockSched), &t) == nil {
			sum += time.Duration(t.Nano()).Seconds()
		}
	}
	return sum
}

// awaitQuiet waits until processes use little of a core, but only for a few seconds.
func awaitQuiet(pids []int) {
	const step, quietShare, maxSteps = 100 * time.Millisecond, 0.3, 30
	for range maxSteps {
		before := processSeconds(pids)
		time.Sleep(step)
		if processSeconds(pids)-before < quietShare*step.Seconds() {
			return
		}
	}
}

// deviceBytes syncs, and returns how much the block device under dir has been written to. It returns
// 0 if there is no single such device, as on Btrfs. The counters in /proc/PID/io are of no use, because
// they count a whole folio for each small write to it.
func deviceBytes(dir string) float64 {
	const sectorsWritten, sector = 6, 512 // see the kernel's Documentation/block/stat.rst
	syscall.Sync()
	var st unix.Stat_t
	if unix.Stat(dir, &st) != nil {
		return 0
	}
	stat, _ := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(st.Dev), unix.Minor(st.Dev)))
	fields := strings.Fields(string(stat))
	if len(fields) <= sectorsWritten {
		return 0
	}
	sectors, _ := strconv.ParseFloat(fields[sectorsWritten], 64)
	return sectors * sector
}
