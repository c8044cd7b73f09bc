// Package dropped remembers what a journal's dropped records wrote, as a checksum of each sector.
//
// After a journal has dropped unreplicated records, the images hold the only copy of those writes,
// and the catch-up reads them from there. If it copied damage, both sites would be equally wrong
// and no comparison could show it. A Table prevents this in two ways:
//
//   - Narrow limits the catch-up to the sectors that were written. The journal tracks whole blocks,
//     and the secondary site already has a good copy of their other sectors.
//   - Read reports the sectors that no longer hold what was written to them.
//
// A Table follows every record from the start of the journal's gap until the gap ends, and is then
// deleted. It reads the records back from the journal, so it costs nothing while there is no gap.
//
// Invariants:
//
//   - The journal trims a record only after the saved table includes it (BeforeTrim).
//   - Only durable records are saved. Pages are overwritten in place before the index is replaced,
//     so after a crash they can be ahead of it. Applying the same records again corrects that.
//   - A table that may have missed anything is incomplete until the gap ends, and narrows nothing.
//   - A table never stops writes or replication. After an error it is deleted, and is incomplete.
package dropped
