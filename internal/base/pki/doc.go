// Package pki makes and checks the certificates by which Redoubt's programs know each
// other. One authority per deployment; each certificate carries exactly one identity as
// the URI SAN redoubt://ROLE/NAME. TLS is 1.3 only, mutual, and without resumption: every
// connection proves its identity again.
//
// Host names are never checked between nodes: addresses change in a disaster, identities
// must not. libnbd and QEMU do check them, so a source that serves them is issued with
// --host; they take a client's folder as it is, by the second names of its files.
//
//   - The files are read again every few seconds, and each handshake takes what is
//     current, so a certificate is renewed by replacing its files. What cannot be used is
//     said once in the log and not taken. inotify would need a watch on the folder, its
//     parent and what links lead to.
//   - Guard ends connections whose peer would not be let in any more, at two looks in a
//     row, so that a clock that is wrong for a moment ends nothing.
//   - ca.crt may hold several authorities, so there is no moment at which changed and
//     unchanged nodes shut each other out.
//   - Validity begins one hour back, for clocks that are behind, and never outlives the
//     authority's. Keys are never overwritten.
//   - What is revoked is an identity, but for at most one key (Trust): that needs neither a
//     clock nor a list of what was issued by hand.
//   - A renewal keeps the key, so it replaces one file, which no crash can tear.
package pki
