package main

import (
	"encoding/binary"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// load writes incompressible blocks all over a disk, and repeats no block until it has written all.
// It prints the bytes written in total, and the bytes per second after the warm-up.
func load(args []string) {
	flags := flag.NewFlagSet("load", flag.ExitOnError)
	name := flags.String("disk", "vda", "in /dev")
	block := flags.Int64("block", 4096, "bytes in each write")
	writers := flags.Int("writers", 1, "concurrent writers")
	pause := flags.Duration("pause", 0, "after each write; lost time is not made up")
	warmUp := flags.Duration("warm-up", 0, "time before the measurement")
	period := flags.Duration("for", time.Second, "time of the measurement")
	must(0, flags.Parse(args))

	disk := must(os.OpenFile("/dev/"+*name, os.O_RDWR|syscall.O_DIRECT, 0))
	blocks := must(disk.Seek(0, io.SeekEnd)) / *block
	order := rand.Perm(int(blocks))
	var writes atomic.Int64
	var stop atomic.Bool
	var running sync.WaitGroup
	for range *writers {
		running.Go(func() {
			for p := aligned(int(*block)); !stop.Load(); time.Sleep(*pause) {
				for i, x := 0, rand.Uint64(); i < len(p); i += 8 { // xorshift is fast under emulation
					x ^= x << 7
					x ^= x >> 9
					binary.LittleEndian.PutUint64(p[i:], x)
				}
				must(disk.WriteAt(p, *block*int64(order[writes.Add(1)%blocks])))
			}
		})
	}
	time.Sleep(*warmUp)
	before, began := writes.Load(), time.Now()
	time.Sleep(*period)
	rate := float64(*block*(writes.Load()-before)) / time.Since(began).Seconds()
	stop.Store(true)
	running.Wait()
	must(0, disk.Sync())
	fmt.Println(*block*writes.Load(), rate)
}
