// Package attachment keeps a protected disk a block device of its host, under a name that
// stays: across reboots by a systemd unit, and across crashes of the daemon by the process
// that this unit runs.
package attachment
