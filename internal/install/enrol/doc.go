// Package enrol gives hosts their certificates, and keeps them alive. A Registrar on each
// node of the secondary site admits keys by tokens and remembers them in the catalog; an
// Agent in each daemon follows what the site trusts, and has its certificate renewed.
// docs/guides/certificates.md has the rules, docs/internals/formats/enrol.md the bytes.
//
//   - A host is its key. It proves that key in a handshake in which its certificate counts
//     for nothing, so one that has expired is renewed like any other.
//   - A host that waits for approval has no certificate: no other code needs to know of it.
//   - Each node has the authority's key, as a file and not in the catalog, whose snapshots and
//     dumps travel. It renews its own certificate without a majority, which needs valid ones.
//   - An Agent listens to all nodes at once: a stolen one cannot withhold its own revocation.
package enrol
