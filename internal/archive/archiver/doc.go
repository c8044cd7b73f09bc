// Package archiver copies recovery points from the secondary site to its archive. Package archive
// defines what is in the bucket; this one decides what happens when, and on which node.
//
// The owner of a group does everything that concerns the group: it uploads the
// points that operators have requested, uploads the point that the policy selects in each interval,
// and reads a share of the archived data back each day. An open view keeps the point from being
// pruned meanwhile. It also marks suspect and damaged points in the bucket.
// The leader looks after the bucket as a whole: it stores the archive's key under
// the current recovery key, tests Object Lock, and deletes expired data.
//
// A task changes the catalog only to report its progress and its outcome. After a crash or a change
// of owner the task is therefore still due, and runs again; package archive finds what was already
// uploaded. Two nodes that briefly run the same task only store a point twice.
//
// docs/internals/formats/archiver.md describes the documents.
package archiver
