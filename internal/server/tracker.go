package server

import "github.com/redoubt-dr/redoubt"

// BlockSize is the unit in which a Tracker records changes.
const BlockSize = 4 << 10

// WholeBlocks returns the blocks that lie entirely within e.
func WholeBlocks(e redoubt.Extent) redoubt.Extent {
	from, to := (e.Off+BlockSize-1)&^(BlockSize-1), e.End()&^(BlockSize-1)
	return redoubt.Extent{Off: from, Len: to - min(from, to)}
}

// A Tracker records which blocks of a server's disks are written, also while no process has it open.
// Disks are named by Disk.Name. Callbacks get whole blocks in ascending order, which may reach past
// the end of the disk. Only Disturbed may be called concurrently.
type Tracker interface {
	// Follow tracks these disks, and no others, from now on. It is cheap if nothing has changed.
	Follow(disks []Disk) error
	// Session names the period in which no write to a disk can have been missed. It changes after
	// a reboot, a new path, a pass-through write, or an event that the kernel may have skipped.
	// A name is never used again, and has only letters and digits.
	Session(disk string) (string, error)
	// Changed reports whether Begin would find a block.
	Changed() bool
	// Begin starts a round, whose instant lies within the call and is the same for all disks. It calls
	// fn for at least the blocks whose writes completed before that instant, and that no earlier
	// round was given. Those blocks are retained, even if the process dies during the call.
	Begin(fn func(disk string, e redoubt.Extent)) error
	// Disturbed calls fn for at least the blocks of e that have had a write in flight at any time between
	// the round's instant and this call. A read that ended before this call has therefore seen the other
	// blocks as they were at the instant.
	Disturbed(disk string, e redoubt.Extent, fn func(redoubt.Extent))
	// Retained calls fn for the blocks that rounds were given since the last Release. It returns
	// the mark of that Release, or 0.
	Retained(fn func(disk string, e redoubt.Extent)) (mark uint64)
	// Release stores the mark, and then forgets the retained blocks.
	Release(mark uint64)
	// Close leaves the tracking running.
	Close() error
}
