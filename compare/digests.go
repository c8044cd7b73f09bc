package compare

import (
	"context"

	"github.com/redoubt-dr/redoubt"
)

// Digests stores the sums of chunks, so that a later comparison need not read them again.
// A Server uses the Digests of an Image that has a method Digests() Digests.
type Digests interface {
	// Sum returns a stored sum that may be used instead of reading the chunk.
	Sum(d redoubt.Disk, chunk uint64) (Sum, bool)
	// Record calls hash, which reads the chunks [from, to), and stores the sums that it returns.
	Record(ctx context.Context, d redoubt.Disk, from, to uint64, hash func() ([]Sum, error)) error
}

// Leaves are the sums of the 4 KiB blocks of a chunk. Only those in Known are valid.
type Leaves struct {
	Sums  [chunkLeafs]Sum
	Known Mask
}

// LeafDigests are Digests that also store the sums of blocks, so that a comparison reads only the
// written blocks of a chunk.
type LeafDigests interface {
	Digests
	// RecordLeaves is like Record, but passes the stored leaves of each chunk to hash. That fills
	// in all other sums, and removes from Known those that it has read again.
	RecordLeaves(ctx context.Context, d redoubt.Disk, from, to uint64, hash func([]Leaves) ([]Sum, error)) error
}

// Side names one of the two copies in a comparison.
type Side int

// The sides of a comparison.
const (
	Unknown Side = iota
	Local        // the disks of the client
	Remote       // the image of the server
)

// Witness remembers which sums both sides once agreed on, and so can tell which side has changed.
type Witness interface {
	// Agree notes that both sides have this sum for the chunk.
	Agree(d redoubt.Disk, chunk uint64, sum Sum)
	// Changed returns the side whose chunk no longer has the agreed sum. It is called after
	// the local chunk has been read and found to differ.
	Changed(d redoubt.Disk, chunk uint64) Side
}

// ZeroSum returns the sum of a chunk of zeros.
func ZeroSum() Sum { return zeroTree().Sum }
