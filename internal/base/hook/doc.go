// Package hook runs scripts that an administrator put on a node: to freeze and thaw an
// application, to check a recovery point, as steps of a plan.
//
// A script is named, never given: it lies in a folder that the node's configuration names.
// The folder, every folder above it and the script must belong to root or the daemon's own
// user and be writable by no other (a sticky folder such as /tmp may stand above). So a
// caller of the daemon chooses among what the administrator has approved, and nothing
// else. A link is refused, and so is an executable file whose name is not valid: passed
// over, it would make "application-consistent" bookmarks without its application.
//
// A script runs with the daemon's user and within its sandbox, in a process group of its
// own, in the folder /, with Job.Input as standard input and no other environment than PATH,
// HOME=/, LC_ALL=C.UTF-8 and what the caller documents. Standard output and standard error
// are kept together: the last bytes, which hold a checker's verdict, and a digest of all.
// Exit code 0 is success, everything else a failure.
//
// At its time limit the whole process group gets SIGTERM, and after a grace SIGKILL. The
// leader is reaped last (waitid with WNOWAIT): between reaping and killing the number
// could be another group's. What leaves the group (setsid) is not found any more; a cgroup
// for each script would find it, but needs delegation in the unit. Leave is for freeze
// hooks that keep a session open on purpose.
package hook
