// Package reboot carries the knowledge of changed blocks across an orderly reboot of a protected server,
// without a kernel module or a change to the initramfs.
//
// # Steps
//
//  1. Prepare runs when the applications have stopped. It lists the volumes, creates File on the root
//     file system, and keeps the tracker alive.
//  2. The daemon sends a last recovery point, and leaves a State in the run directory: what the secondary
//     site lacks, apart from the blocks that the tracker has.
//  3. Save runs when all processes have ended, and the file systems are unmounted or read-only. It takes
//     the evidence of each volume, then adds the tracker's blocks to the State, and writes both into
//     File through the block device.
//  4. Resume runs at the next boot, while the root file system is still read-only. It starts a tracker,
//     then checks the evidence, and leaves a State for the daemon.
//  5. The daemon uses the State only if the secondary site ends at a position that it names. That rules out a
//     State from an earlier boot, as on a virtual machine that was reverted to a snapshot.
//
// # Evidence
//
// A volume is a file system, the free space of an LVM physical volume, or the unpartitioned space of a
// disk. Its evidence is a hash of the blocks that any ordinary change to it writes: the superblocks, the headers
// of all groups and the position of the log, LVM's metadata, or the partition table. It is read from the disks
// at the bottom of the storage stack, so it needs neither keys nor active volumes.
//
// The evidence leaves out only what a boot writes before Resume, which is ordered before systemd's checks
// and mounts. Those blocks are sent instead:
//
//   - GRUB writes its environment block in place, which changes no metadata.
//   - The initramfs checks the root file system and /usr. On ext4, that may change three fields of the superblock.
//   - The initramfs mounts them read-only. On XFS, that writes the first superblock, and logs it.
//
// The last two exceptions apply only to a file system that Resume finds mounted read-only.
//
// Everything outside a volume with unchanged evidence is compared with the secondary site. Because the
// evidence is taken before the old tracker is read, and checked after the new one has started, the order of
// the units only decides how much is compared. Changes that leave no evidence, such as a write with dd, are
// left to the verification that follows.
//
// # Soft reboots
//
// "systemctl soft-reboot" keeps the kernel and the run directory, and skips step 3. It needs no evidence: the tracker
// keeps running at LastPins, from where a unit mounts it again, and the daemon finds the State of step 2.
//
// # Failback
//
// The server's copy runs steps 1 and 3 too, without a tracker. The rescue system replicates that File
// with everything else, and tells the site which position it has found the disks equal to. The daemon puts that
// position into the State.
package reboot
