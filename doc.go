// Package redoubt defines the types that all parts of Redoubt share: positions in a group's
// history, writes, the names of groups, disks and nodes, and errors. It imports only the
// standard library and does no I/O.
//
// docs/internals/architecture.md describes the other packages.
package redoubt
