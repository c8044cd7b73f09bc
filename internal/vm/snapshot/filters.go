package snapshot

// Proxmox gives each disk a throttle node, drive-KEY, above the node of its image. A cut puts a filter
// between the two, which copies each block to a scratch file before the guest overwrites it:
//
//	drive-KEY    redoubt-view-KEY (exported)
//	      \      /
//	  redoubt-filter-KEY
//	      /      \
//	  image      redoubt-scratch-KEY
//
// One blockdev-reopen inserts the filters of all disks, and that is the instant of the cut. If a copy
// fails or is slow, the filter lets the guest's write proceed, and fails all later reads of the view.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/proxmox"
)

const (
	drivePrefix   = "drive-"
	ownPrefix     = "redoubt-"
	viewPrefix    = ownPrefix + "view-"
	filterPrefix  = ownPrefix + "filter-"
	scratchPrefix = ownPrefix + "scratch-"
)

type child struct {
	Role string `json:"child"`
	Name string `json:"node-name"`
}

// withTree calls f with a new connection to a VM's QEMU, and its nodes.
func withTree(ctx context.Context, conn *proxmox.Conn, vmid string, f func(monitor, graph) error) error {
	return conn.Monitor(ctx, vmid, func(m *proxmox.Monitor) error {
		nodes, err := queryTree(m)
		if err != nil {
			return err
		}
		return f(m, nodes)
	})
}

// queryTree returns all nodes with their children. Proxmox's QEMU lists those, as QEMU does from 10.1.
func queryTree(m monitor) (g graph, err error) {
	err = m.QMP("query-named-block-nodes", object{"flat": true}, &g)
	if err != nil || slices.ContainsFunc(g, func(n *node) bool { return n.Children != nil }) {
		return g, err
	}
	var debug struct {
		Nodes []struct {
			ID         uint64
			Type, Name string
		}
		Edges []struct {
			Parent, Child uint64
			Name          string
		}
	}
	err = m.QMP("x-debug-query-block-graph", nil, &debug)
	byID := map[uint64]*node{}
	for _, n := range debug.Nodes {
		if n.Type == "block-driver" {
			byID[n.ID] = g.named(n.Name)
		}
	}
	for _, e := range debug.Edges {
		if parent, below := byID[e.Parent], byID[e.Child]; parent != nil && below != nil {
			parent.Children = append(parent.Children, child{e.Name, below.Name})
		}
	}
	return g, err
}

// below returns the child in which n has its data, or nil. n may be nil.
func (g graph) below(n *node) *node {
	if n != nil {
		for _, c := range n.Children {
			if c.Role == "file" {
				return g.named(c.Name)
			}
		}
	}
	return nil
}

// isLocal reports whether the data of n is in a file or on a device.
func (g graph) isLocal(n *node) bool {
	for g.below(n) != nil {
		n = g.below(n)
	}
	return n.Driver == "file" || n.Driver == "host_device"
}

// drive returns the top node of a disk, or an error if the disk has nodes that neither Proxmox nor a cut has added.
func (g graph) drive(vmid, key string) (*node, error) {
	refuse := func(why, hint string) (*node, error) {
		return nil, &redoubt.Error{Op: "take a snapshot of disk " + key + " of VM", Object: vmid, Err: errors.New(why), Hint: hint}
	}
	const exclude = "protect the VM without this disk, with --exclude"
	top := g.named(drivePrefix + key)
	if top == nil {
		return refuse("QEMU has no block node for it, as happens if the VM was started with a machine version before 10.0", machineHint(vmid))
	}
	if top.Driver != "throttle" {
		return refuse("its top block node has the unsupported driver "+top.Driver, exclude)
	}
	image := g.below(top)
	for image != nil && (image.Name == filterPrefix+key || image.Driver == "zeroinit") { // a disk move leaves that one behind
		image = g.below(image)
	}
	switch {
	case image == nil:
		return refuse("QEMU does not name the block node of its image", "")
	case image.Driver == "alloc-track":
		return nil, busyWithJob("it is being restored or imported")
	case image.Driver != "raw" && image.Driver != "qcow2":
		return refuse("its image has a block node with the unsupported driver "+image.Driver,
			"convert the disk to raw or qcow2 with qm disk move, or remove the program that has added the node; or "+exclude)
	case top.Active != nil && !*top.Active || slices.ContainsFunc(top.Bitmaps, func(b *bitmap) bool { return b.Busy && strings.HasPrefix(b.Name, bitmapPrefix) }):
		return nil, errChanging // a migration has not ended
	}
	return top, nil
}

// reopenOptions returns the options with which blockdev-reopen gives a throttle node another child, and
// changes nothing else. QEMU does not report the option discard, and keeps it if it is left out.
func (n *node) reopenOptions(below string) object {
	o := object{"driver": "throttle", "node-name": n.Name, "throttle-group": "throttle-" + n.Name, "file": below,
		"read-only": n.ReadOnly, "detect-zeroes": n.DetectZeroes}
	if n.DetectZeroes == "unmap" {
		o["discard"] = "unmap"
	}
	return o
}

// takeCut takes the cut, and fills in the result. After an error the caller must call endCut.
func (h *holder) takeCut(m monitor, nodes graph) error {
	jobs, err := queryJobs(m)
	if len(jobs) > 0 {
		return busyWithJob("another program has a block job on it")
	}
	if err == nil && nodes.hasOwn() { // the record of that cut was lost
		if err = h.removeFilters(m, nodes); err == nil {
			nodes, err = queryTree(m)
		}
	}
	if err != nil {
		return err
	}
	h.result.Disks = map[string]heldDisk{}
	track := nodes.removeBitmaps(h.Proxmox.Since)
	for _, k := range h.Disks {
		top, err := nodes.drive(h.Name, k.Target)
		if err != nil {
			return err
		}
		track = append(track, top.addBitmap(filepath.Base(h.dir), 1, maxMigratedBits))
		// QEMU holds up the guest while it asks Ceph for holes.
		h.result.Disks[k.Target] = heldDisk{Opaque: !nodes.isLocal(top), Changes: top.tracking(h.Proxmox.Since)}
	}
	if err := transact(m, track); err != nil {
		return err
	}
	crashpoint.Here("proxmox.tracking")
	var insert []object
	for _, k := range h.Disks {
		top := nodes.named(drivePrefix + k.Target)
		if err := h.addFilter(m, k.Target, nodes.below(top)); err != nil {
			return err
		}
		insert = append(insert, top.reopenOptions(filterPrefix+k.Target))
	}
	crashpoint.Here("proxmox.added")
	h.result.Time = time.Now()
	if err := m.QMP("blockdev-reopen", object{"options": insert}, nil); err != nil {
		return err
	}
	crashpoint.Here("proxmox.inserted")
	return h.export(m)
}

// addFilter adds a disk's scratch node, and a filter that nothing uses yet.
func (h *holder) addFilter(m monitor, key string, image *node) error {
	f, err := createUnnamed(h.Proxmox.ScratchDir, image.Image.Size)
	if err != nil {
		return &redoubt.Error{Op: "create a scratch file in", Object: h.Proxmox.ScratchDir, Err: err, Hint: scratchHint}
	}
	h.scratch = append(h.scratch, f)
	if err := m.QMP("blockdev-add", object{"driver": "file", "node-name": scratchPrefix + key, "filename": fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), f.Fd()),
		"locking": "off", "cache": object{"no-flush": true}}, nil); err != nil {
		return err
	}
	crashpoint.Here("proxmox.scratch")
	return m.QMP("blockdev-add", object{"driver": "copy-before-write", "node-name": filterPrefix + key, "file": image.Name, "target": scratchPrefix + key,
		"on-cbw-error": "break-snapshot", "cbw-timeout": max(1, int(h.Proxmox.Limit.Seconds()/3)), "discard": "unmap"}, nil)
}

// createUnnamed returns a sparse file that has no name, so that no crash leaves its data behind.
func createUnnamed(dir string, size uint64) (*os.File, error) {
	if err := vm.MakePassable(dir); err != nil {
		return nil, err
	}
	f, err := os.CreateTemp(dir, "")
	if err != nil {
		return nil, err
	}
	if err := errors.Join(os.Remove(f.Name()), checkRoom(f, reserveStep), f.Truncate(int64(size))); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// export serves the views. Each has its own copy of the changes, because an exported bitmap is busy.
func (h *holder) export(m monitor) error {
	for key := range h.result.Disks {
		if err := m.QMP("blockdev-add", object{"driver": "snapshot-access", "node-name": viewPrefix + key, "file": filterPrefix + key}, nil); err != nil {
			return err
		}
	}
	err := m.QMP("nbd-server-start", object{"addr": object{"type": "unix", "data": object{"path": h.socket()}}}, nil)
	if refused := (*proxmox.CommandError)(nil); errors.As(err, &refused) {
		return busyWithJob("QEMU cannot start its NBD server, which another program may be using: " + refused.Desc)
	} else if err != nil {
		return err
	}
	crashpoint.Here("proxmox.serving")
	for key, k := range h.result.Disks {
		if v := k.view(nil, key); v.changes != nil {
			err = v.exportChanges(m, viewPrefix+key)
		} else {
			err = m.QMP("block-export-add", object{"type": "nbd", "id": ownPrefix + key, "name": v.export(), "node-name": viewPrefix + key}, nil)
		}
		if err != nil {
			return err
		}
	}
	crashpoint.Here("proxmox.exported")
	return nil
}

func (g graph) hasOwn() bool {
	return slices.ContainsFunc(g, func(n *node) bool { return strings.HasPrefix(n.Name, ownPrefix) })
}

// removeFilters removes from QEMU whatever a cut has added so far, except for its bitmaps.
func (r *record) removeFilters(m monitor, nodes graph) error {
	if !nodes.hasOwn() {
		return nil // the server runs only while there are nodes
	}
	type export struct{ ID string }
	var exports []export
	if err := m.QMP("query-block-exports", nil, &exports); err != nil {
		return err
	}
	// QEMU has one server, and removes its socket when it stops. Another program's must be left alone.
	if r.listening() || slices.ContainsFunc(exports, func(e export) bool { return strings.HasPrefix(e.ID, ownPrefix) }) {
		// This also removes the exports. If one remains, its node cannot be deleted.
		if err := m.QMP("nbd-server-stop", nil, nil); errors.Is(err, redoubt.ErrUnavailable) {
			return err
		}
	}
	crashpoint.Here("proxmox.unexported")
	if err := nodes.deleteAll(m, viewPrefix); err != nil { // a filter with a view admits no writer to the image
		return err
	}
	var bypass []object
	for _, top := range nodes {
		if filter := nodes.below(top); top.Driver == "throttle" && nodes.below(filter) != nil && strings.HasPrefix(filter.Name, filterPrefix) {
			bypass = append(bypass, top.reopenOptions(nodes.below(filter).Name))
		}
	}
	if len(bypass) > 0 {
		if err := m.QMP("blockdev-reopen", object{"options": bypass}, nil); err != nil {
			return err
		}
	}
	crashpoint.Here("proxmox.removed")
	return errors.Join(nodes.deleteAll(m, filterPrefix), nodes.deleteAll(m, scratchPrefix))
}

func (g graph) deleteAll(m monitor, prefix string) (err error) {
	for _, n := range g {
		if strings.HasPrefix(n.Name, prefix) {
			err = errors.Join(err, m.QMP("blockdev-del", object{"node-name": n.Name}, nil))
		}
	}
	return err
}
