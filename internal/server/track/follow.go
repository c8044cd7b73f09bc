package track

import (
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/sysfs"
	"github.com/redoubt-dr/redoubt/internal/server"
)

// earlierWritesTimeout limits the wait for writes that were issued before their device was tracked.
const earlierWritesTimeout = 2 * time.Second

func attribute(device, name string) string {
	return sysfs.Device("/sys/block/" + device).Attribute(name)
}

// sequenceOf returns the sequence number of a device, or 0 if it does not exist.
func sequenceOf(device string) uint64 {
	n, _ := strconv.ParseUint(attribute(device, "diskseq"), 10, 64)
	return n
}

// Follow implements server.Tracker. A change of size ends the disk's session.
func (t *Tracker) Follow(disks []server.Disk) error {
	for name, d := range t.disks {
		same := func(w server.Disk) bool { return w.Name == name && w.Size == d.words[headerSize].Load() }
		if !slices.ContainsFunc(disks, same) {
			if err := t.drop(name); err != nil {
				return &redoubt.Error{Op: "stop tracking disk", Object: name, Err: err, Hint: restartHint}
			}
		}
	}
	var added []string
	wanted := map[uint64]bool{}
	for _, want := range disks {
		queues, err := t.follow(want, wanted)
		if err != nil {
			return &redoubt.Error{Op: "track disk", Object: want.Name, Err: err,
				Hint: "check that the disk is present, and that 128 MiB of memory are free for each TiB"}
		}
		added = append(added, queues...)
	}
	if err := t.keepQueues(wanted); err != nil {
		return &redoubt.Error{Op: "stop tracking removed devices", Err: err, Hint: restartHint}
	}
	deadline := t.now() + earlierWritesTimeout
	for _, queue := range added {
		for !strings.HasSuffix(attribute(queue, "inflight"), " 0") && t.now() < deadline {
			time.Sleep(5 * time.Millisecond)
		}
	}
	return nil
}

func (t *Tracker) drop(name string) error {
	d := t.disks[name]
	if err := d.array.Unpin(); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.disks, name)
	return d.Close()
}

func createDisk(size uint64) (*disk, error) {
	header, words := plan(size)
	s, err := share(ebpf.NewMap(diskSpec(words)))
	if err != nil {
		return nil, err
	}
	return newDisk(s, header), nil
}

// follow tracks one disk, adds its queues to wanted, and returns those that are new.
func (t *Tracker) follow(want server.Disk, wanted map[uint64]bool) (added []string, err error) {
	d := t.disks[want.Name]
	if d == nil {
		if d, err = createDisk(want.Size); err != nil {
			return nil, err
		}
		if err := d.array.Pin(filepath.Join(t.dir, diskPrefix+hex.EncodeToString([]byte(want.Name)))); err != nil {
			return nil, errors.Join(err, d.Close())
		}
		t.mu.Lock()
		t.disks[want.Name] = d
		t.mu.Unlock()
	}
	previous, queues := d.queues, map[string]uint64{}
	d.queues = nil
	// A dm-multipath device has requests of its own, which cover a path that comes and goes between two calls.
	for _, queue := range append([]string{want.Device}, want.Queues...) {
		if queues[queue] != 0 {
			continue
		}
		if sequence := sequenceOf(queue); wanted[sequence] {
			return nil, fmt.Errorf("%w: device %s belongs to two disks", redoubt.ErrInvalid, queue)
		} else if sequence != 0 {
			queues[queue], wanted[sequence] = sequence, true
		}
	}
	if len(queues) == 0 {
		return nil, fmt.Errorf("device %s: %w", want.Device, redoubt.ErrNotFound)
	}
	if !maps.Equal(queues, previous) {
		if added, err = t.connect(d, queues); err != nil {
			return nil, err
		}
	}
	d.device, d.queues = want.Device, queues
	return added, nil
}

// connect directs the events of the queues to d, and returns the queues for which that is a change.
func (t *Tracker) connect(d *disk, queues map[string]uint64) (added []string, err error) {
	info, err := d.array.Info()
	if err != nil {
		return nil, err
	}
	id, _ := info.ID()
	for queue, sequence := range queues {
		var current uint32
		if t.queues.Lookup(sequence, &current) == nil && ebpf.MapID(current) == id {
			continue
		}
		d.endSession()
		for _, other := range t.disks {
			if other.queues[queue] == sequence {
				other.queues = nil
			}
		}
		if err := t.queues.Put(sequence, d.array); err != nil {
			return nil, err
		}
		added = append(added, queue)
	}
	return added, nil
}

func (t *Tracker) keepQueues(wanted map[uint64]bool) error {
	all, err := entries[uint32](t.queues)
	for sequence := range all {
		if !wanted[sequence] {
			err = errors.Join(err, t.queues.Delete(sequence))
		}
	}
	return err
}

func entries[V any](m *ebpf.Map) (map[uint64]V, error) {
	var key uint64
	var value V
	all, it := map[uint64]V{}, m.Iterate()
	for it.Next(&key, &value) {
		all[key] = value
	}
	return all, it.Err()
}

// Session implements server.Tracker. The disk must have been passed to Follow since Open.
func (t *Tracker) Session(disk string) (string, error) {
	d := t.disks[disk]
	if d == nil || d.queues == nil {
		return "", &redoubt.Error{Op: "find tracked disk", Object: disk, Err: redoubt.ErrNotFound, Hint: restartHint}
	}
	if err := errors.Join(t.checkPinned(), t.checkSkips(), t.checkUntracked()); err != nil {
		return "", &redoubt.Error{Op: "check the tracking of disk", Object: disk, Err: err, Hint: restartHint}
	}
	if d.replaced() {
		d.endSession()
	}
	return fmt.Sprintf("%016xn%d", d.words[headerID].Load(), d.words[headerLosses].Load()), nil
}

// checkPinned returns an error if the BPF file system has been unmounted. That detaches the programs,
// while the maps stay readable.
func (t *Tracker) checkPinned() error {
	if _, err := os.Stat(t.dir); err != nil {
		return fmt.Errorf("writes are no longer tracked: %w", err)
	}
	return nil
}

// replaced reports whether the disk is gone, or another device has taken the name of one of its queues.
func (d *disk) replaced() bool {
	gone := true
	for queue, sequence := range d.queues {
		if now := sequenceOf(queue); now == sequence {
			gone = false
		} else if now != 0 {
			return true
		}
	}
	return gone
}

// checkUntracked ends the session of each disk that was written through an NVMe path that Follow was
// not given. Such a path may have disappeared again.
func (t *Tracker) checkUntracked() error {
	all, err := entries[[nameBytes]byte](t.untracked)
	for sequence, name := range all {
		device := sysfs.NVMeNamespace(unix.ByteSliceToString(name[:]))
		for _, d := range t.disks {
			if d.device == device || d.device == "" {
				d.endSession()
			}
		}
		err = errors.Join(err, t.untracked.Delete(sequence))
	}
	return err
}
