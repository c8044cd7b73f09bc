// Package servertest simulates a server for tests that run in simulated time: its disks, whose reads and
// writes take time, the tracker, and the services.
package servertest

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"syscall"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/rounds"
)

const (
	// DiskBlocks is the size of each disk.
	DiskBlocks = 512
	// Latency is how long a read or a write takes.
	Latency = time.Millisecond

	blockSize = server.BlockSize
)

type block struct {
	disk   string
	number uint64
}

// Attach adds a disk of zeros.
func (c *Computer) Attach(name string) server.Disk {
	defer c.lock()()
	d := server.Disk{Name: name, Device: name, Serial: name, Size: DiskBlocks * blockSize, Sector: 512, Queues: []string{name}}
	c.disks, c.content[name] = append(c.disks, d), make([]byte, d.Size)
	return d
}

func pattern(write int) []byte {
	return bytes.Repeat(binary.BigEndian.AppendUint64(nil, uint64(write)), blockSize/8)
}

// Write fills a block with the number of the write. The block holds rubbish while the write is in
// flight. Nothing is written while the services are stopped, or writes are held.
func (c *Computer) Write(disk string, number uint64) {
	b := block{disk, number}
	unlock := c.lock()
	blocked := c.stopped || c.off || time.Now().Before(c.heldUntil)
	data := c.content[disk][number*blockSize:][:blockSize]
	if !blocked {
		c.tracker.inFlight[b]++
		copy(data[8:], "torn")
	}
	unlock()
	if time.Sleep(Latency); blocked {
		return
	}
	defer c.lock()()
	c.history = append(c.history, b)
	copy(data, pattern(len(c.history)))
	c.tracker.inFlight[b]--
	c.tracker.written[b] = true
}

// Writes returns how many writes have completed.
func (c *Computer) Writes() int {
	defer c.lock()()
	return len(c.history)
}

// Judge returns the number of writes after which the disks held these images, or an error if they never did.
func (c *Computer) Judge(images map[string][]byte) (writes int, err error) {
	defer c.lock()()
	for _, image := range images {
		for off := 0; off < len(image); off += blockSize {
			writes = max(writes, int(binary.BigEndian.Uint64(image[off:])))
		}
	}
	last := map[block]int{}
	for i, b := range c.history[:writes] {
		last[b] = i + 1
	}
	for name, image := range images {
		for n := range uint64(DiskBlocks) {
			if want := last[block{name, n}]; !bytes.Equal(image[n*blockSize:][:blockSize], pattern(want)) {
				return writes, fmt.Errorf("the images have write %d, but block %d of %s does not hold write %d", writes, n, name, want)
			}
		}
	}
	return writes, nil
}

// SetUnreadable makes e the only part of a disk that cannot be read.
func (c *Computer) SetUnreadable(disk string, e redoubt.Extent) {
	defer c.lock()()
	c.bad[disk] = e
}

type device struct {
	*Computer
	name string
}

// OpenDisk implements agent.Computer.
func (c *Computer) OpenDisk(d server.Disk) (rounds.Device, error) { return device{c, d.Device}, nil }

func (d device) ReadAt(p []byte, off int64) (int, error) {
	time.Sleep(Latency + time.Duration(d.ReadDelay.Load()))
	defer d.lock()()
	if !d.bad[d.name].Intersect(redoubt.Extent{Off: uint64(off), Len: uint64(len(p))}).Empty() {
		d.FailedReads.Add(1)
		return 0, syscall.EIO
	}
	d.BytesRead.Add(int64(len(p)))
	return bytes.NewReader(d.content[d.name]).ReadAt(p, off)
}
