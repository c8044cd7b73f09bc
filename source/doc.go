// Package source is the protected host's side of Redoubt: it serves the disks
// of the host's protection groups and replicates them to the secondary site.
//
// A Host has one Group per protection group. How a group lives:
//
//  1. It is opened (open.go). Journal, disks and group.json must agree on what
//     they are; then the journal's state says in which mode the group is.
//  2. Host.Run runs the mode. A writer serves clients, copies the disks once
//     and ships every write after that. A fenced source and a replica are
//     read-only and ask the secondary who the writer is; a replica also takes
//     the writes of the site that has taken over (reverse replication).
//  3. The secondary's catalog moves it to another mode: each answer names the
//     writer and its epoch. Group.handleNewerEpoch acts on a later epoch:
//     it fences the disks, or takes over if the writer is this host.
//
// What this host may do now is known in one place, authority. transitions.go
// lists every change of a role. The tasks beside the modes, such as bookmarks,
// comparisons and disks that are added, are types of their own.
package source
