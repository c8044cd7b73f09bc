// Package snapshot implements capture.Machine for a libvirt domain, which this comment describes,
// and for a Proxmox VM, whose differences are in holder.go.
//
// # A cut of a running VM
//
// A cut is a pull-mode backup job of libvirt without a checkpoint, together with bitmaps that are
// managed through QMP. libvirt makes migrations, snapshots and other backups wait for its own job,
// whereas a job that was started through QMP would make them fail. The daemon takes these steps:
//
//  1. It writes and locks a record of the cut in RunDir/cuts, and makes sure that the guard runs.
//  2. It creates a scratch file for each disk, and reserves space for it.
//  3. It adds a bitmap, named after the cut, to the top node of each disk, and removes its other
//     bitmaps there, except those of the previous cut.
//  4. It begins the job. QEMU freezes the view of all disks in one transaction, and from then on
//     copies each cluster to the scratch file before the guest overwrites it.
//  5. It copies the bitmaps of the previous cut to the scratch nodes, and exports them over NBD.
//  6. It reads, and then unlocks the record.
//
// A bitmap starts before its cut, never stops recording, and is copied after the next cut. No write
// is therefore missed, wherever a cut is interrupted. Writes between steps 3 and 5 are reported
// twice. tracking.go explains when a bitmap is trusted after a restart, a migration or a snapshot.
//
// # The guard
//
// Only the guard ends cuts. It is a separate process, one for each run directory. libvirt can abort
// only "the current job", so a daemon that was suspended just before that call could abort another
// program's job. The guard ends a cut when its record is unlocked, when it is overdue, when its
// reservation cannot be kept ahead of the guest, or when a write to its scratch file fails:
//
//  1. It revokes the cut by removing its marker. The daemon, which checks the marker after each read,
//     discards the data. The guard lets a job that is beginning create its socket, and then removes
//     the socket's directory, so that a daemon that was suspended cannot begin the job later.
//  2. It aborts libvirt's job if that has the cut's socket, and removes whatever a crash of libvirt
//     has left of the cut in QEMU. It then removes the job's result from libvirt.
//  3. It removes the scratch files, and then the record.
//
// Step 2 waits for as long as libvirt is down. QEMU fails a guest's write if it cannot write to the
// scratch file, so meanwhile the guard frees the old part of that file and reserves the next part.
// It also repairs the one state that libvirt cannot recover from: see libvirt.Conn.DropStuckBackup.
//
// systemd kills the guard together with the daemon, and then runs another one as ExecStopPost.
// That one gets ten seconds, because it delays the restart. If libvirt is down for longer, the cut
// has only its reservation until the daemon starts again.
//
// If another program aborts the job, QEMU serves the live disk until libvirt has stopped the NBD
// server. Check therefore confirms that the job has outlasted the reads.
//
// # A VM that is off
//
// Its disks are read without locks, through package storage. The ID of such a cut holds a stamp of
// each disk. Equal stamps mean that nothing has changed; otherwise the changes come from the bitmap
// that QEMU has stored, or are unknown. No bitmap is added, because the lock for that could fail a start.
package snapshot
