// Package journal remembers every write of a protection group, in order, until
// it is applied to the disks and safe at the secondary site.
//
// Payload lives in recycled, preallocated segment files (see the formats in
// docs/internals/formats/journal.md); the few facts that must never be lost live in two
// small files, overwritten one after the other; Badger holds an index that only
// makes opening fast and may be deleted at any time. See DESIGN.md.
package journal
