package source

import (
	"fmt"

	"github.com/redoubt-dr/redoubt"
)

// Mode is what a source may do with its disks at present.
type Mode string

// The modes of a group at its source.
const (
	// ModeWriter: this host is the group's writer; clients may write.
	ModeWriter Mode = "writer"
	// ModeFenced: a later epoch has taken over; the disks are read-only.
	ModeFenced Mode = "fenced"
	// ModeReplica: the disks follow the secondary's writes; they are read-only.
	ModeReplica Mode = "replica"
)

// Role is the durable part of a group's mode. It is stored in the journal's
// state and read before the first client is served.
type Role struct {
	Mode    Mode            `json:"mode"`
	Epoch   redoubt.Epoch   `json:"epoch"` // the epoch that this side's records belong to
	Lineage redoubt.Lineage `json:"lineage"`
	// FencedBy is the lineage that the fence came with; its end is the epoch that took over.
	FencedBy redoubt.Lineage `json:"fenced_by,omitempty"`
	Reason   string          `json:"reason,omitempty"`
	// WholeAt is the LSN from which a replica's disks are whole; 0 until the
	// baseline has come. Below it they hold a mixture and must not be used.
	WholeAt redoubt.LSN `json:"whole_at,omitempty"`
	// Branch is the folder that keeps the orphan tail of the epoch before.
	Branch string `json:"branch,omitempty"`
	// Replaced: an image is another file than the one that the journal wrote to.
	Replaced bool `json:"replaced,omitempty"`
	// Unrelated says that the journal's positions are not those of the group's history: it is a new
	// journal, or has other writes under the same numbers. It stays set until the disks are compared.
	Unrelated bool `json:"unrelated,omitempty"`
	// Moved says that the fence came from another host of the cluster, which now captures the machine.
	Moved bool `json:"moved,omitempty"`
	// Since is the epoch in which this writer's clients began; 0: Epoch. Swaps counts
	// the images that were replaced since. See era.
	Since redoubt.Epoch `json:"since,omitempty"`
	Swaps int           `json:"swaps,omitempty"`
}

const roleKey = "role"

// fenceError is what clients of a group in role r get for a write, or nil.
func (r Role) fenceError() error {
	switch r.Mode {
	case ModeFenced:
		return redoubt.ErrFenced
	case ModeReplica:
		return redoubt.ErrReadOnly
	}
	return nil
}

// Whole reports whether the disks, with the journal's head at head, are the
// state of one point in the group's history. What a writer has is, by definition.
func (r Role) Whole(head redoubt.LSN) bool {
	switch r.Mode {
	case ModeReplica:
		return r.WholeAt != 0 && head >= r.WholeAt && !r.Replaced
	case ModeFenced:
		return !r.Replaced
	}
	return true
}

// knowsFailover reports whether this side is already fenced by, or a replica of, the failover that began
// the epoch first. Later epochs then only changed the serving node. first is 0 if it is unknown.
func (r Role) knowsFailover(first redoubt.Epoch) bool {
	return first != 0 && first <= max(r.Epoch, r.FencedBy.Current())
}

// wholeReplica and partialReplica report whether this is a replica whose copy is complete, or is not.
func (r Role) wholeReplica(head redoubt.LSN) bool   { return r.Mode == ModeReplica && r.Whole(head) }
func (r Role) partialReplica(head redoubt.LSN) bool { return r.Mode == ModeReplica && !r.Whole(head) }

// era names what the clients of a disk know of it. It changes whenever another host
// may have written, or may write from now on: with a fence, with reverse replication, at the
// takeover, with another image or another disk. A writer that goes on as the writer
// of a later epoch keeps its era: see goesOn.
func (r Role) era(d redoubt.DiskID) string {
	name, e := "epoch", r.Since
	switch {
	case r.Mode == ModeFenced:
		name, e = "fenced", r.Epoch
	case r.Mode == ModeReplica:
		name, e = "replica", r.Epoch
	case r.Since == 0:
		e = r.Epoch
	}
	if r.Swaps > 0 {
		return fmt.Sprintf("%s-%s.%s.%d", name, e, d, r.Swaps)
	}
	return fmt.Sprintf("%s-%s.%s", name, e, d)
}

// goesOn returns r with the era of the role before, if that was a writer's: no other
// host has written, and production must not stop for a new number.
func (r Role) goesOn(before Role) Role {
	if before.Mode == ModeWriter {
		if r.Since, r.Swaps = before.Since, before.Swaps; r.Since == 0 {
			r.Since = before.Epoch
		}
	}
	return r
}
