package serverkernel

import (
	"bytes"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/slab"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/track"
)

const block = server.BlockSize

func direct(device string, flags int) *os.File {
	return must(os.OpenFile("/dev/"+device, os.O_RDWR|unix.O_DIRECT|flags, 0))
}

func describe(device string, queues ...string) server.Disk {
	f := direct(device, 0)
	defer f.Close()
	if queues == nil {
		queues = []string{device}
	}
	return server.Disk{Name: device, Device: device, Size: uint64(must(f.Seek(0, io.SeekEnd))), Sector: 512, Queues: queues}
}

func follow(disks ...server.Disk) *track.Tracker {
	t := must(track.Open(pinDir))
	check(t.Follow(disks))
	begin(t)
	t.Release(0)
	return t
}

func begin(t server.Tracker) (list []redoubt.Extent) {
	check(t.Begin(func(_ string, e redoubt.Extent) { list = append(list, e) }))
	return list
}

func disturbed(t server.Tracker, d server.Disk) (list []redoubt.Extent) {
	t.Disturbed(d.Name, redoubt.Extent{Len: d.Size}, func(e redoubt.Extent) { list = append(list, e) })
	return list
}

func aligned(n uint64) []byte { return slab.FromPage(make([]byte, n+slab.Page))[:n] }

// noise returns sectors that differ from all others.
func noise(n uint64) []byte {
	p := aligned(n)
	for i := 0; i < len(p); i += 512 {
		binary.BigEndian.PutUint64(p[i:], rand.Uint64())
	}
	return p
}

func write(device string, off, n uint64) error {
	f := direct(device, 0)
	defer f.Close()
	_, err := f.WriteAt(noise(n), int64(off))
	return err
}

// writeOnce writes each of the first blocks once, so that no later write hides a lost one.
func writeOnce(device string, blocks int) {
	f, order := direct(device, 0), rand.Perm(blocks)
	defer f.Close()
	var writers sync.WaitGroup
	for w := range 4 {
		writers.Go(func() {
			for i := w; i < blocks; i += 4 {
				must(f.WriteAt(noise(block), int64(order[i])*block))
			}
		})
	}
	writers.Wait()
}

func ioctl[T any](device string, request uintptr, argument *T) {
	f := direct(device, 0)
	defer f.Close()
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), request, uintptr(unsafe.Pointer(argument))); errno != 0 {
		panic(errno)
	}
}

func readAll(d server.Disk) []byte {
	f, p := direct(d.Device, 0), aligned(d.Size)
	defer f.Close()
	must(f.ReadAt(p, 0))
	return p
}

// differing counts the blocks in which a copy differs from the disk.
func differing(d server.Disk, image []byte) (n int) {
	for off, actual := 0, readAll(d); off < len(actual); off += block {
		if !bytes.Equal(actual[off:off+block], image[off:off+block]) {
			n++
		}
	}
	return n
}

// repeat calls step in the background until stop is called.
func repeat(step func()) (stop func()) {
	var stopped atomic.Bool
	var running sync.WaitGroup
	running.Go(func() {
		for !stopped.Load() {
			step()
		}
	})
	return func() {
		stopped.Store(true)
		running.Wait()
	}
}
