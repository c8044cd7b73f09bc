// Package compare finds where two copies of a group's disks differ. It exchanges hashes, so equal
// blocks never cross the link. See DESIGN.md and docs/internals/formats/compare.md.
//
// # Protocol
//
//  1. A Client opens the Server's disks at a position, in one of the connection's two slots.
//  2. It requests the hashes of 1 MiB chunks. For each chunk that differs it requests the hashes
//     of the 64 KiB nodes, and then those of the 4 KiB leaves of the nodes that differ.
//  3. Verify does this while the local disks are being written. It reads them, and then asks the
//     journal which blocks were written after the server's position. It compares those again at
//     a newer position, in the other slot.
//  4. The client reports the result, and the server stores it.
//
// A writer also uses the connection to ask which data the server has lost; see heal.go.
//
// # Invariants
//
//   - Each request gets one response, in order, so a client may send requests ahead. Heartbeats
//     may come at any time. An error frame ends the connection.
//   - A connection serves one group, and a slot stays at its position until it is opened again.
//   - Verify reports a block as different only if it was not written after the server's position.
//     It never stops writers: a block that keeps changing is reported as unsettled.
package compare
