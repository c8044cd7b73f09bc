// Package detect looks for mass encryption in the writes that the secondary site has stored.
//
// Every few seconds, the owner of a group compares the newest recovery point with the one that it
// examined last, at a few random places among those that were written. It trusts only content and
// its own clock: the host's timestamps, compression and kinds of writes play no part. The first
// copy of a disk has no earlier point, and a repeated copy changes nothing, so neither is evidence.
//
// There are three kinds of evidence (piece.go, headers.go):
//
//   - Structured data was replaced by uniformly random data. The opposite change is subtracted,
//     because swap space and blob stores change both ways, and ransomware does not.
//   - A small file is random from its first byte. Compressed formats begin with a header. This
//     also finds ransomware that writes new files and deletes the old ones.
//   - The header of a photo or another compressed file has turned into random data.
//
// An archive that is copied over deleted files looks like the first kind, and a good compressor
// passes the chi-square test. So that kind is ignored in writes that begin with an archive's
// header, and for as long as an unfinished archive may be continuing (window.go).
//
// The evidence adds up to a level that halves every five minutes (progress.go). The onset is where
// the level left its usual range, and the clean point is the one that was newest half a minute
// before. The owner holds leases on the candidates, so pruning cannot take them. When the level
// passes the group's limit, it raises a suspicion and pins the clean point (judge.go).
//
// Detection may be late, but it begins at the group's first point, works through a backlog in windows
// of bounded size, and retries after timeouts. Writes that it cannot examine are recorded (watcher.go).
package detect
