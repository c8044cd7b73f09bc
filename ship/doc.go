// Package ship replicates a group's writes to another site. A Sender reads them from the journal
// and sends them as Deltas; a Receiver checks each delta and passes it to a Sink. The same pair
// serves both directions. See DESIGN.md and docs/internals/formats/ship.md.
//
// # Protocol
//
//  1. The sender sends a Hello with its group, epoch and the range of its journal.
//  2. The receiver authorises the peer and asks its Sink. The Welcome redirects the sender to the
//     group's owner, fences it, refuses it, or accepts it and names the committed position.
//  3. The sender checks that the position belongs to its own history (chain.go). For a
//     resynchronisation it first receives the extents that changed at the receiver.
//  4. The sender sends the LSN at which it starts, and then deltas. At most
//     SenderOptions.Window of them are unacknowledged.
//  5. The receiver acknowledges what the Sink has committed, and the journal may trim it.
//  6. Both sides send heartbeats, and disconnect after PeerTimeout without a byte. The receiver's
//     last frame is its error. The sender starts again at step 1, unless it was fenced, the disks
//     must be compared, or its journal has failed.
//
// With relays, only the deltas of step 4 take another path (way.go, custody.go): they are sealed,
// deposited at a relay, and brought to the owner by a Delivery. Acknowledgements and fencing
// always come from the owner itself.
//
// # Invariants
//
//   - A record is sent only after it is durable in the journal. Otherwise a power cut could give
//     its LSN to a different write.
//   - On a sender's stream, the Sink gets each LSN once and in order. A duplicate is acknowledged
//     again, and a missing LSN ends the stream.
//   - Acknowledgements never fall, and never exceed what is durable at the sender.
//   - The receiver's committed position decides where a stream resumes. Without relays the sender
//     needs no state of its own.
//   - A history is continued only from the same last record. Otherwise the disks are compared.
//   - A sender that reconnects replaces only its own stream. Only the Sink fences other senders.
package ship
