// Package appliance reads XFS, Btrfs, NTFS, FAT and LVM with libguestfs, whose appliance is a small
// virtual machine that runs the host's Linux kernel. A hostile file system can attack only that machine.
//
// Three processes take part, all of them the program redoubtd:
//
//   - The daemon keeps a Pool of appliances, one for each recovery point that is in use. It serves the
//     volumes of the point to QEMU over NBD. The point itself is only read: what the appliance writes
//     when it replays a journal goes into an overlay that is thrown away.
//   - The helper runs guestfish as an unprivileged user without a network. systemd starts it for each
//     connection to redoubt-files.socket, because the daemon's own unit forbids changing the user and
//     running QEMU. Without that socket, a daemon that runs as root starts the helper itself.
//   - The agent runs inside the appliance, mounts volumes and answers the daemon's requests. It is
//     there because the API of libguestfs cannot find the holes of a file, and because the output of
//     guestfish is ambiguous for names with line breaks. No name from a guest passes through a shell.
//
// An appliance starts as follows:
//
//  1. The daemon connects to the helper. The helper listens on two sockets in a private directory and
//     passes both listeners to the daemon, so it needs no access to anything that the daemon owns.
//  2. The helper starts guestfish on the same connection, and the daemon sends it a fixed script.
//  3. QEMU connects to the first listener for each volume, and to the second for a virtio serial port.
//  4. The script copies the daemon's own executable from one more NBD export and runs it as the agent,
//     so the protocol between daemon and agent needs no versions.
//
// The helper kills guestfish and QEMU when its connection closes, for whatever reason.
//
// The daemon trusts nothing that comes from the appliance: replies are limited in size and time, and
// checked before they are used.
package appliance
