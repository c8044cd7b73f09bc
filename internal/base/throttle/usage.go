package throttle

import (
	"time"

	"github.com/prometheus/procfs"
	"github.com/prometheus/procfs/blockdevice"
)

// Usage holds counters of a computer's work, which only grow. The zero value describes an idle computer.
type Usage struct {
	Processors int
	Busy, Idle time.Duration            // of all processors together
	Disks      map[string]time.Duration // the durations of each block device's requests, added up
}

// ReadUsage reads the kernel's counters. It leaves out those that cannot be read.
func ReadUsage() Usage {
	u := Usage{Disks: map[string]time.Duration{}}
	if fs, err := procfs.NewDefaultFS(); err == nil {
		if stat, err := fs.Stat(); err == nil {
			seconds := func(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }
			c := stat.CPUTotal
			u.Processors, u.Busy, u.Idle = len(stat.CPU), seconds(c.User+c.Nice+c.System+c.IRQ+c.SoftIRQ), seconds(c.Idle+c.Iowait)
		}
	}
	if fs, err := blockdevice.NewDefaultFS(); err == nil {
		disks, _ := fs.ProcDiskstats()
		for _, d := range disks {
			u.Disks[d.DeviceName] = time.Duration(d.ReadTicks+d.WriteTicks) * time.Millisecond
		}
	}
	return u
}

const (
	// The counters advance in these steps, so one step may stand for almost no work.
	processorStep = 10 * time.Millisecond
	diskStep      = time.Millisecond
	// slowdown is about how many times longer a small request takes behind the large reads of a Spare.
	slowdown = 16
)

// spareSince returns the share of time for which reads could have run since before, which was elapsed
// ago, without much harm to the other work. It may be below 0.
func (u Usage) spareSince(before Usage, elapsed time.Duration) float64 {
	share := 1.0
	for name, total := range u.Disks {
		if earlier, known := before.Disks[name]; known {
			inFlight := float64(max(0, total-earlier-diskStep)) / float64(elapsed)
			share = min(share, 1/(1+slowdown*inFlight))
		}
	}
	if busy, idle := u.Busy-before.Busy, u.Idle-before.Idle; busy > processorStep && before.Processors > 0 {
		all := float64(u.Processors)
		used := all * float64(busy-processorStep) / float64(busy+max(0, idle))
		// Work that waits for requests and replies needs idle processors too, up to one more than it uses.
		share = min(share, (all-used-min(used, 1))/min(all, spareReads))
	}
	return share
}
