package export

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// A copy that nobody has asked for uses only spare space. It stops when the free space falls to the
// reserve. If other data then takes half of the reserve, copied blocks are evicted until three
// quarters of it are free again. Below three eighths, productions also release written blocks
// (releaser.go). Health counts all of those blocks as free space. Nothing is copied again until
// the whole reserve is free, so a tight node does not alternate between releasing and copying.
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
			return freed > 0, errors.Join(err, vfs.SettleSpace(o.data.Name()))
		}
	}
	return false, nil
}

const (
	pausedForBurst = "long sequential writes are stored only in the history at first; the copy continues shortly after they end, and at once if the history loses redundancy"
	exposedAdvice  = ". The rest is only in the history, which lacks redundancy, so another fault may make it unreadable: free up space on this node, and start or replace any node that is down"
)

// rest records why nothing is copied: nothing is missing, a burst is under way, or there is no room.
func (h *hydrator) rest(complete bool, r room) error {
	switch {
	case complete:
		h.setState(true, "")
	case r.enough:
		h.setState(false, pausedForBurst)
	case h.automatic:
		why := fmt.Sprintf("the node has %d MiB free, and keeps %d MiB in reserve; the copy continues when there is more space, and copied blocks are deleted if less than half of the reserve is free", r.free>>20, r.reserve>>20)
		if h.exposed() {
			why += exposedAdvice
		}
		h.setState(false, why)
	default:
		return &redoubt.Error{Op: "copy the export's data to", Object: h.overlays[0].data.Name(), Err: fmt.Errorf("only %d bytes are free: %w", r.free, unix.ENOSPC),
			Hint: "free up space on the node's file system; meanwhile the opened recovery point's disks stay usable, and their data is read from the other nodes"}
	}
	return nil
}

// protection says how well a group's history is protected at present.
type protection struct {
	catalog.Redundancy
	parity int // shards of a new segment
	down   int // nodes
}

func (nd *node) protection(id redoubt.GroupID) protection {
	c := nd.o.Node.Catalog()
	g, _ := c.Group(id)
	p := protection{Redundancy: c.Redundancy(id)}
	_, p.parity = c.Code(g.K, g.M)
	for _, n := range c.Nodes() {
		if n.ID != nd.o.ID && n.State.Member() && !nd.o.Node.Alive(n.ID) {
			p.down++
		}
	}
	return p
}

// reduced reports whether a node is down, or any shard is missing.
func (p protection) reduced() bool { return p.down > 0 || p.Degraded+p.Uncopied > 0 }

// redundant reports whether there are parity shards, and all shards are within reach.
func (p protection) redundant() bool { return p.parity > 0 && !p.reduced() }

// historyReadable reports whether enough shards of the group's history are within reach. Otherwise
// the hydrated blocks may be the only copy that is left.
func (nd *node) historyReadable(id redoubt.GroupID) bool {
	p := nd.protection(id)
	tolerated := p.down <= p.parity && p.Bare+p.Uncopied == 0
	return p.Lost == 0 && (p.down == 0 || tolerated)
}

// hasSpareShards reports whether the group's history would survive a corrupt shard that nobody has noticed yet.
func (nd *node) hasSpareShards(id redoubt.GroupID) bool {
	g, _ := nd.o.Node.Catalog().Group(id)
	return nd.o.Store.HasSpareShards(&g)
}
