// Package hardwaretest builds directory trees that are shaped like a server's /sys, /proc and /dev.
package hardwaretest

import (
	"fmt"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt/internal/server/hardware"
)

// DiskSize is the size of a new block device, in bytes.
const DiskSize = 32 << 20

// Tree is a computer.
type Tree struct {
	hardware.System
	t       testing.TB
	devices int
}

// New returns a computer without disks or network, whose kernel 6.1.0-9 has virtio built in.
func New(t testing.TB) *Tree {
	c := &Tree{System: hardware.System{Root: t.TempDir()}, t: t}
	c.Write("/", "proc/meminfo", "MemTotal:       16281232 kB\nMemFree:          301244 kB", "proc/sys/kernel/osrelease", "6.1.0-9",
		"sys/class/dmi/id/product_uuid", "564d1c2a-77e0-41b3-9d5e-0f6a8c3b21d4",
		"lib/modules/6.1.0-9/modules.builtin", "kernel/drivers/virtio/virtio_pci.ko\nkernel/drivers/block/virtio_blk.ko\nkernel/drivers/net/virtio_net.ko")
	return c
}

func (c *Tree) must(err error) {
	if c.t.Helper(); err != nil {
		c.t.Fatal(err)
	}
}

// Write creates files in dir from pairs of a name and a line.
func (c *Tree) Write(dir string, pairs ...string) {
	for pair := range slices.Chunk(pairs, 2) {
		name := c.Path(path.Join(dir, pair[0]))
		c.must(os.MkdirAll(path.Dir(name), 0o755))
		c.must(os.WriteFile(name, []byte(pair[1]+"\n"), 0o644))
	}
}

// Link creates a symbolic link.
func (c *Tree) Link(name, to string) {
	c.must(os.MkdirAll(path.Dir(c.Path(name)), 0o755))
	c.must(os.Symlink(c.Path(to), c.Path(name)))
}

// Remove deletes a file or a directory.
func (c *Tree) Remove(name string) { c.must(os.RemoveAll(c.Path(name))) }

func (c *Tree) block(dir string, attributes ...string) {
	c.devices++
	name, number := path.Base(dir), fmt.Sprint("8:", c.devices)
	c.Write(dir, append([]string{"dev", number, "size", fmt.Sprint(DiskSize / 512)}, attributes...)...)
	c.Link("/sys/class/block/"+name, dir)
	c.Link("/sys/dev/block/"+number, dir)
	c.Write("/dev", name, "")
	c.must(os.Truncate(c.Path("/dev/"+name), DiskSize))
}

// Stack adds a device without a request queue, on top of the devices in a list with spaces.
func (c *Tree) Stack(name, lower string, attributes ...string) {
	dir := "/sys/devices/block/" + name
	c.block(dir, append([]string{"queue/logical_block_size", "512", "queue/physical_block_size", "4096", "queue/zoned", "none"}, attributes...)...)
	c.Link("/sys/block/"+name, dir)
	for l := range strings.FieldsSeq(lower) {
		c.Link(dir+"/slaves/"+l, "/sys/class/block/"+l)
		c.Link("/sys/class/block/"+l+"/holders/"+name, dir)
	}
}

// Disk adds a device with a request queue.
func (c *Tree) Disk(name string, attributes ...string) {
	c.Stack(name, "", append(attributes, "mq/0/nr_tags", "256")...)
}

// Partition adds a partition of 8 MiB that starts at a sector.
func (c *Tree) Partition(disk string, n, start int) {
	c.block(fmt.Sprintf("/sys/devices/block/%[1]s/%[1]s%d", disk, n), "partition", fmt.Sprint(n), "start", fmt.Sprint(start), "size", "16384")
}

// Mount lists a file system as mounted.
func (c *Tree) Mount(device, dir string) {
	line := fmt.Sprintf("\n29 1 %s / %s rw,relatime shared:1 - ext4 /dev/root rw", c.Block(device).Attribute("dev"), dir)
	c.Write("/proc/self", "mountinfo", c.Text("/proc/self/mountinfo")+line)
}

// NIC adds an Ethernet card.
func (c *Tree) NIC(name, mac string, attributes ...string) {
	c.Write("/sys/class/net/"+name, append([]string{"address", mac, "type", "1", "addr_assign_type", "0", "carrier", "1", "device/vendor", "0x15ad"}, attributes...)...)
}

// Format runs a program such as mkswap with a device's file as its last argument.
func (c *Tree) Format(device, input string, command ...string) {
	c.t.Helper()
	cmd := exec.Command(command[0], append(command[1:], c.Path("/dev/"+device))...)
	if cmd.Err != nil {
		c.t.Skip(cmd.Err)
	}
	cmd.Stdin = strings.NewReader(input)
	if out, err := cmd.CombinedOutput(); err != nil {
		c.t.Fatalf("%s: %v\n%s", command, err, out)
	}
}
