// Package agent is the root process that shares disks through Linux's iSCSI target, and the
// daemon's client for it.
//
// The daemon is the authority. Over one connection for each call, it sends the complete list of the
// shares that it wants as JSON, and receives the status of each. A list belongs to the caller's user and
// to the name that the daemon gives itself. The agent does not trust a caller other than root: it
// attaches only sockets that the same user serves, and opens no privileged port.
//
// A share is a LIO target over an NBD device, which is attached to an export in one generation. Both
// live in the kernel, so initiators notice neither a restart of the agent nor a short absence of the
// daemon. The agent stores nothing. After a restart, it finds each target's device and owner in configfs.
//
// Each share has a goroutine that keeps its device connected. Changes to the target run in a second one,
// because LIO waits for a stalled device without a limit. Two rules keep such a device from affecting
// anything else:
//
//   - An initiator whose requests time out logs in again. LIO then waits for the old session's requests
//     in the portal's only login thread, which blocks the logins to all targets there. So the agent refuses
//     logins to a stalled share before its initiators try, until the disk answers again.
//   - To remove a share, the agent logs its initiators out, deletes the target, and flushes and detaches
//     the device. If that takes too long, it disconnects the device, which fails the waiting requests.
package agent
