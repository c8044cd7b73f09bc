// Package agent is the root process that shares disks through Linux's iSCSI target, and the
// daemon's client for it.
//
// The daemon is the authority. Over one connection for each call, it sends the complete list of the
// shares that it wants as JSON, and receives the status of each. The agent keeps the shares while
// the daemon is away.
package agent
