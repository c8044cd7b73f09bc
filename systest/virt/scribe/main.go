// Scribe runs in a guest. It checks the ledger on the disks that its argument names, as
// "vda,vdb", and then adds entries and reads old ones back until /tmp/closing exists.
// The first error ends it. /tmp/stall holds the longest time between two acknowledged entries.
//
// "scribe load FLAGS" runs a load for benchmarks instead.
package main

import (
	"bytes"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/redoubt-dr/redoubt/systest/virt/ledger"
)

func main() {
	if os.Args[1] == "load" {
		load(os.Args[2:])
		return
	}
	var disks []*os.File
	var readers []io.ReaderAt
	for name := range strings.SplitSeq(os.Args[1], ",") {
		f := must(os.OpenFile("/dev/"+name, os.O_RDWR|syscall.O_DIRECT|syscall.O_DSYNC, 0))
		disks, readers = append(disks, f), append(readers, f)
	}
	entries := must(ledger.Read(readers...))
	sector := aligned(ledger.Sector)
	var longest time.Duration
	acked := time.Now()
	for e := (ledger.Entry{Boot: rand.Uint64()}); !e.Closing; time.Sleep(40 * time.Millisecond) {
		_, err := os.Stat("/tmp/closing")
		e.N, e.Closing = uint64(len(entries)+1), err == nil
		if len(entries) > 0 {
			e.Follows = entries[len(entries)-1].Boot
		}
		disk, offset := ledger.Place(e.N, len(disks))
		copy(sector, e.Bytes())
		must(disks[disk].WriteAt(sector, offset))
		fmt.Printf(ledger.Ack, e.N, e.Boot)
		entries = append(entries, e)
		if gap := time.Since(acked); gap > longest {
			longest = gap
			must(0, os.WriteFile("/tmp/stall", []byte(gap.Round(time.Millisecond).String()), 0o644))
		}
		acked = time.Now()

		old := entries[rand.IntN(len(entries))]
		disk, offset = ledger.Place(old.N, len(disks))
		if must(disks[disk].ReadAt(sector, offset)); !bytes.Equal(sector, old.Bytes()) {
			log.Fatalf("entry %d has changed", old.N)
		}
	}
}

// aligned returns a buffer for direct I/O.
func aligned(size int) []byte {
	return must(syscall.Mmap(-1, 0, size, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE))
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}
