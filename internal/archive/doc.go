// Package archive stores recovery points in an S3 bucket under Object Lock, and reads them back
// with nothing but the bucket and the recovery key. docs/internals/formats/archive.md has the format.
//
// # Objects
//
// Every object gets a new, unpredictable name and is written once. Anyone with the bucket's
// credentials can put newer versions and delete markers on top of it, but cannot create an older
// version. A reader therefore finds manifests and key files by listing versions, skips names that
// lack a valid authentication tag, and tries the oldest versions first. All other objects are read
// by the version ID that the manifest names, or by their name if the bucket was copied.
//
// # Points
//
// A disk is a tree of fixed height over blocks of 4 KiB. A new point starts from the group's newest
// manifest, and shares every subtree whose fingerprint at the source is unchanged. A node with few
// changes is stored as a patch to its last complete version, which keeps scattered writes cheap.
// Nodes refer to packs by number, because a version ID is known only after the upload. The pack
// table, which points also share, maps numbers to versions. A long upload writes checkpoints: these
// are manifests that are not listed, but from which the next attempt starts.
//
// # Locks and collection
//
// A manifest is written only after every version that it needs is locked for at least as long as
// the point. Collection deletes only versions whose lock has expired, and the server refuses
// anything else. If a writer extends a lock while a collector deletes the version, exactly one of
// them succeeds, and a writer that loses uploads the point in full. Writers and collectors thus
// need no coordination, and the leftovers of killed or repeated uploads expire like any other pack.
//
// Packs are locked one generation longer than their point needs. Later points of that generation
// extend nothing. The first point that needs more renews the locks: it walks its tree, extends the
// packs that it uses, drops the others from its table, and marks those that are mostly dead. The
// next renewal uploads their remaining blocks again, so that they can expire too.
package archive
