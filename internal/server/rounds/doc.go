// Package rounds takes cuts of the disks of a running server, without a snapshot.
//
// A round notes an instant, reads the blocks that were written before it, and checks after each read
// that no write to those blocks has been in flight since the instant. If all blocks pass, then they and
// the earlier reads are what a power failure at the instant could have left, however much was written
// elsewhere. Otherwise the next round reads the failed blocks and the newly written ones. Each round is
// usually shorter than the last, and so more likely to pass.
//
// The rounds of one cut read into memory, so a block is replicated once however often it is read. If they
// keep failing, the writes to the failing disks are held for a moment. That only helps the check to pass:
// nothing relies on the hold.
//
// Whatever is not in memory is read from the disk when the caller asks for it, with the same check. That
// covers the first copy, comparisons, and changes that are too large for the memory. A block that fails
// is reported by capture.LiveCut.Inexact, and the caller makes no recovery point of that cut.
//
// A block with a bad sector reads as zeros, and capture.DamagedView tells the caller to keep what it has.
// BadBlocks lists such blocks until their content has been read and saved.
package rounds
