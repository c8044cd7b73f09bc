package export

import (
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
)

// A copy that nobody has asked for uses only spare space. It stops when the free space falls to the
// reserve. If other data then takes half of the reserve, copied blocks are evicted until three
// quarters of it are free again. Below three eighths, productions also release written blocks
// (releaser.go). Health counts all of those blocks as free space.
const (
	// The reserve is a part of the file system, but not a tiny one, plus the size of a full journal.
	reservePart  = 10
	leastReserve = 2 << 30
	// askedReserve is left free by a copy that was asked for: clients' writes need it more.
	askedReserve = 1 << 30

	evictStep = 256 << 20 // bytes that are evicted between two looks at the free space
)

// room is the state of the file system, in bytes.
type room struct {
	free, reserve uint64
	enough        bool // for another step
}

// spaceReserve returns the reserve of a file system of that size.
func spaceReserve(size, journalMax uint64) uint64 {
	return max(size/reservePart, leastReserve) + journalMax
}

// hasSpare reports whether n bytes fit beside the reserve. It looks each time, because all groups
// of the node share the space.
func (h *hydrator) hasSpare(n uint64) bool {
	free, size, err := h.space()
	return err == nil && free >= spaceReserve(size, h.journalMax)+n
}

// checkRoom looks at the free space.
func (h *hydrator) checkRoom() (room, error) {
	free, size, err := h.space()
	if err != nil {
		return room{}, err
	}
	r := room{free: free, reserve: spaceReserve(size, h.journalMax)}
	if !h.automatic {
		r.reserve = askedReserve
	}
	r.enough = free >= r.reserve+hydrateStep
	return r, nil
}

// evict gives some space back if the node needs it, and reports whether it did.
func (h *hydrator) evict(r room) (bool, error) {
	was := h.evicting
	wanted := r.reserve / 2
	if was {
		wanted = r.reserve / 4 * 3
	}
	if h.evicting = h.automatic && r.free < wanted; !h.evicting {
		return false, nil
	}
	for _, o := range h.overlays {
		if o.bytesAt(copied) > 0 && h.readable() {
			if !was {
				h.log.Info("the node is short of space; giving up blocks that were copied to it", "free", r.free)
			}
			freed, err := o.evict(evictStep, !h.spare())
			return freed > 0, err
		}
	}
	return false, nil
}

// rest records why nothing is copied: nothing is missing, or there is no room.
func (h *hydrator) rest(complete bool, r room) error {
	switch skipped := h.skippedBytes(); {
	case complete && skipped > 0:
		h.setState(false, fmt.Sprintf("%d MiB of sequential writes are stored only as recovery points, and are copied when they are read; no action is needed", (skipped+1<<20-1)>>20))
	case complete:
		h.setState(true, "")
	case h.automatic:
		h.setState(false, fmt.Sprintf("the node has %d MiB free, and keeps %d MiB in reserve; the copy continues when there is more space, and copied blocks are deleted if less than half of the reserve is free", r.free>>20, r.reserve>>20))
	default:
		return &redoubt.Error{Op: "copy the export's data to", Object: h.overlays[0].data.Name(), Err: fmt.Errorf("only %d bytes are free: %w", r.free, unix.ENOSPC),
			Hint: "free up space on the node's file system; meanwhile the opened recovery point's disks stay usable, and their data is read from the other nodes"}
	}
	return nil
}

// historyReadable reports whether enough shards of the group's history are within reach. Otherwise
// the hydrated blocks may be the only copy that is left.
func (nd *node) historyReadable(id redoubt.GroupID) bool {
	c := nd.o.Node.Catalog()
	g, _ := c.Group(id)
	down := 0
	for _, n := range c.Nodes() {
		if n.ID != nd.o.ID && !nd.o.Node.Alive(n.ID) {
			down++
		}
	}
	r := c.Redundancy(id)
	_, parity := c.Code(g.K, g.M)
	tolerated := down <= parity && r.Bare+r.Uncopied == 0
	return r.Lost == 0 && (down == 0 || tolerated)
}

// hasSpareShards reports whether the group's history would survive a corrupt shard that nobody has noticed yet.
func (nd *node) hasSpareShards(id redoubt.GroupID) bool {
	g, _ := nd.o.Node.Catalog().Group(id)
	return nd.o.Store.HasSpareShards(&g)
}
