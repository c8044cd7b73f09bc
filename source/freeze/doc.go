// Package freeze brings applications and file systems to rest for a moment, so that what
// lies on the disks is as after a clean stop, and always lets them go on again.
//
// The order is: the freeze scripts by name, a Guest, then the mount points as they are listed
// (FIFREEZE: the file system writes everything out and takes no further write); then
// whatever is to happen at rest; then the mount points and the scripts in the opposite
// order. Every step has a time limit, all of it has another, at whose end everything is
// thawed even if a step is still busy.
//
// Before anything is frozen a note of it is made durable. It goes away when everything is
// thawed. Open thaws what a note of an earlier process names. That may never have been
// frozen, so thaw scripts are idempotent.
//
//   - FIFREEZE is an ioctl, not a program: EBUSY says that another program has frozen the
//     file system, and then it is not ours to thaw.
//   - The bookmark asks inside the order of writes whether everything is still frozen
//     (blockdev.AppendMark), so none can say "application-consistent" and lie behind the
//     first write of a thawed application. Thawing before the bookmark is durable would
//     save one fdatasync of frozen time, and let a caller see a frozen time that ended
//     before the point was safe.
//   - Thawing has one owner (sync.Once): caller, watchdog, Close and a failed freeze all
//     end in it. A FIFREEZE that the kernel answers too late is thawed when it answers. A
//     freeze script that is at work when thawing begins gets SIGTERM, and is called to
//     thaw again once it has ended: it may have frozen after the first call.
//   - The daemon's own files are refused by the file system's device in
//     /proc/self/mountinfo, because st_dev differs between the subvolumes of one Btrfs,
//     which freeze together.
//
// A daemon that is stopped (SIGSTOP) does keep file systems frozen; systemd's WatchdogSec
// is the answer to that.
package freeze
