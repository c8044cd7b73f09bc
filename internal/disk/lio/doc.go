// Package lio configures Linux's iSCSI target through configfs. It needs root.
//
// Each target has one portal group, one portal and one block device, which is LUN 1. LUN 0 is never
// used, because the kernel replaces a removed LUN 0 with a device that reads as zeros. The package
// changes only the objects that have the target's name, and no global setting. The kernel counts the
// users of a portal, so other targets may listen on the same one.
//
// A call that ends a session waits for that session's requests, for as long as the device stalls. A call
// that disables a target or removes its portal also waits for the portal's login thread. Calls for
// different targets may run at the same time.
package lio
