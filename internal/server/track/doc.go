// Package track records the writes to a server's disks with eBPF programs. It implements server.Tracker.
//
// # State
//
// The programs run when the kernel issues, completes or requeues a request. They find the disk's map
// by the sequence number of the request's device, which the kernel never uses twice. The process has
// the same maps in its memory, and both sides use only atomic operations. Each disk has:
//
//   - a table of the writes in flight, by the address of their request;
//   - the bitmap "issued";
//   - two bitmaps "completed", of which the number of the round selects the active one;
//   - the bitmap "retained", which only the process uses.
//
// At issue, a program enters the write in the table and then marks it as issued. At completion, whether
// or not the write succeeded, it marks the active bitmap and then removes the entry. If a round has
// begun in the meantime, it marks both bitmaps. A partial completion keeps the entry. Every step may be
// repeated, because each program is attached three times (see skips.go), and because a request
// with a flush completes twice.
//
// # A round
//
//  1. Move what is left in the inactive bitmap to the active one.
//  2. Increment the number of the round. This is the instant, for all disks.
//  3. Clear "issued", and then copy the table.
//  4. Move the bitmap that is now inactive to "retained", and report its blocks.
//
// A write that is in flight after the instant was issued after step 3, or is in the copy of the table,
// or completed before the copy was made and is in the active bitmap. Disturbed reports all three.
// With a single bitmap, step 4 would also report writes that complete during the round's first steps.
// Those are disturbed, so no round of a busy disk would pass.
//
// # Writes without an entry
//
// A write has no entry if it was issued before tracking began, or if the entry has expired. Its
// completion is still recorded. Follow waits briefly for such writes. If one takes longer, a round may
// read its data early, which a power failure at the round's instant could have left on the disk too.
//
// # Crashes
//
// Open starts again if a pinned part is missing. A disk's map is pinned once it has its header.
// A session ends before the change that ends it is made. A bit is set in its new place before it is
// cleared in the old one, and Open rebuilds the summaries of the bitmaps.
package track
