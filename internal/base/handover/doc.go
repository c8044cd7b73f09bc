// Package handover passes sockets from one process of redoubtd to the next, so that a
// planned restart closes none of them: the listening sockets, and the NBD connections with
// what their clients have agreed with us.
//
// A State is what is passed. It has two carriers: Exec, which replaces the program in its
// process, and Store, which leaves the State in the keeping of the service manager.
// Inherit takes it back, whichever it was. Sockets also takes the listening sockets that
// the service manager made (socket activation).
//
//   - Exec instead of a child that takes over: the journal has one owner, so two processes
//     could not overlap in the part that takes time, and the same pid needs no word with
//     the service manager.
//   - The successor is asked before anything is given up (--check). After that only exec
//     itself can fail, and then this process opens everything again from the same State.
//   - Listening sockets are recognised by their address, not by LISTEN_FDNAMES: a unit
//     file with a wrong name would otherwise open a second socket. A descriptor of each is
//     kept from the start, so servers close theirs as they always do and the queue of
//     clients stays.
//   - A connection is claimed from the store before its first byte is read: a stale copy
//     handed to a later process would lack what was read since. If the manager cannot be
//     told, the connections are ended.
//   - Bytes that were received and not parsed travel as bytes, and a partly journaled
//     WRITE as what is missing: nothing is done twice.
//   - TLS connections are not handed over: crypto/tls does not give its keys and buffered
//     records away.
package handover
