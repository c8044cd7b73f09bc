package systest

import (
	"bytes"
	"crypto/rand"
	"flag"
	"fmt"
	"os"
	"path/filepath"

	"github.com/redoubt-dr/redoubt/systest/virt"
)

var captureData = flag.Int("capture.data", 64, "MiB of data on each disk whose reads are counted")

// An event may read readLimit bytes of a disk on which changedData bytes have changed.
const (
	changedData = 8 << 20
	readLimit   = 32 << 20
)

// dataDisk is a disk full of random data. The kernel or Ceph counts all that is read from its storage.
type dataDisk struct {
	virt.Disk
	name, kind string
	content    []byte // what it must hold
	changes    int
	read       func() int64
	readBefore int64
}

// protectWithData boots and protects the guest, with its ledger on disks of one kind, and a data
// disk (vdc, vdd, …) of each of the other kinds: "qcow2", "raw", "device" or "rbd".
func (b *captureBed) protectWithData(ledgerKind string, kinds ...string) {
	b.Helper()
	var disks []virt.Disk
	for i, kind := range kinds {
		d := b.newDataDisk(fmt.Sprintf("vd%c", 'c'+i), kind)
		b.data, disks = append(b.data, d), append(disks, d.Disk)
	}
	b.boot(ledgerKind, ledgerKind, disks...)
	b.resetReads()
	b.protect()
	b.on(b.at, "verify", vmName) // or the first verification would be counted later
	for _, d := range b.data {
		if read := d.read() - d.readBefore; read < 2*int64(len(d.content)) {
			b.Fatalf("the first copy and verification of %s count as %d bytes, so another full read could go unnoticed", d.name, read)
		}
	}
	b.sent.Store(0)
}

func (b *captureBed) newDataDisk(name, kind string) *dataDisk {
	d := &dataDisk{name: name, kind: kind, content: make([]byte, *captureData<<20)}
	rand.Read(d.content)
	if kind == "rbd" {
		d.Disk = b.newImage(name, kind, d.content)
		d.read = b.ceph.BytesRead
		return d
	}
	raw := b.newImage(name, "raw", d.content).Path
	var device virt.Disk
	if kind == "device" {
		device = b.at.AttachLoop(raw)
		d.Disk = device
	} else {
		device = b.at.NewLoopDisk(name+".ext4", int64(2*len(d.content)+128<<20))
		dir := filepath.Join(b.at.Dir, name)
		b.at.Run("mkfs.ext4", "-q", device.Path)
		for _, h := range b.hosts {
			h.Run("mount", "--mkdir", device.Path, dir)
		}
		d.Disk = virt.Disk{Path: filepath.Join(dir, "image"), Format: kind}
		b.at.Run("qemu-img", "convert", "-t", "none", "-f", "raw", "-O", kind, raw, d.Path)
		b.must(os.Remove(raw))
	}
	d.Uncached = true
	d.read = func() int64 {
		stat, err := os.ReadFile(filepath.Join("/sys/block", filepath.Base(device.Path), "stat"))
		b.must(err)
		var requests, merged, sectors int64
		_, err = fmt.Sscan(string(stat), &requests, &merged, &sectors)
		b.must(err)
		return sectors * 512
	}
	return d
}

func (b *captureBed) resetReads() {
	for _, d := range b.data {
		d.readBefore = d.read()
	}
}

// changeData begins a new count, and has the guest overwrite a part of each data disk.
func (b *captureBed) changeData() {
	b.Helper()
	if b.at != b.node { // a cut in between would make the count vary
		b.on(b.at, "group", "pause", vmName)
		defer b.on(b.at, "group", "resume", vmName)
	}
	b.resetReads()
	for _, d := range b.data {
		d.changes++
		line, off := fmt.Sprintf("%01023d", d.changes), d.changes*changedData%(len(d.content)-changedData)
		copy(d.content[off:], bytes.Repeat([]byte(line+"\n"), changedData/1024))
		b.at.Shell(vmName, fmt.Sprintf("yes %s | dd of=/dev/%s bs=1M count=%d seek=%d iflag=fullblock conv=fsync", line, d.name, changedData>>20, off>>20))
	}
	b.runsOn(b.at)
}

// readOnlyChanges waits for a point with the guest's latest write, and checks its data disks, and
// how much of them was read since the count began.
func (b *captureBed) readOnlyChanges(event string) {
	b.Helper()
	b.awaitPoint()
	for _, d := range b.data {
		read := d.read() - d.readBefore
		b.Logf("%s: read %.1f of %d MiB (%s)", event, float64(read)/(1<<20), len(d.content)>>20, d.kind)
		if read > readLimit {
			b.Errorf("that is more than %d MiB", readLimit>>20)
		}
		if !bytes.Equal(b.readPoint(b.newest, d.name), d.content) {
			b.Fatalf("after %s, point %s has wrong data on %s", event, pointPosition(b.newest), d.name)
		}
	}
}
