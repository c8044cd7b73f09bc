package server

import (
	"context"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
)

// The calls of a server to the secondary site.
const (
	MethodStatus   = "server.status"   // the name of a group -> SiteStatus
	MethodDescribe = "server.describe" // Description
	MethodResync   = "server.resync"   // the name of a group whose journal a reboot has lost
	MethodShutdown = "server.shutdown" // Announcement
	MethodStarted  = "server.started"  // Announcement -> Downtime, or null
)

// SiteStatus is what the secondary site knows of a server's group.
type SiteStatus struct {
	// Description is the last one that was sent, or nil. Its hardware is the only one that may be the server.
	Description *Description `json:"description,omitempty"`
	// GroupDisks are the group's disks now, with the definition disk.
	GroupDisks []redoubt.Disk `json:"group_disks,omitempty"`
	Epoch      redoubt.Epoch  `json:"epoch,omitempty"`
	FailedOver bool           `json:"failed_over,omitempty"`
	// Starting says that the failover may still be cancelled automatically, because the copy has not started.
	Starting bool `json:"starting,omitempty"`
	// NewestPoint is the time of the newest recovery point in Unix nanoseconds, or 0.
	NewestPoint int64 `json:"newest_point,omitempty"`
}

// AskSite returns the zero SiteStatus if the site has no such group of this host.
func AskSite(ctx context.Context, call rpc.CallFunc, group redoubt.GroupID) (s SiteStatus, err error) {
	err = call(ctx, MethodStatus, group, &s)
	return s, err
}

// Send makes d the site's description of the server.
func (d Description) Send(ctx context.Context, call rpc.CallFunc) error {
	return call(ctx, MethodDescribe, d, new(any))
}

// Role is what a computer that has booted from a protected server's disks is. A copy at a runner
// knows that from its firmware, and has no Role.
type Role int

// The values of Role.
const (
	Original   Role = iota // it is the server
	FailedOver             // the server runs at the secondary site
	Replaced               // it was the server, until a failback to other hardware
	Clone                  // it has never been the server
)

// MayServe reports whether the computer may start its services.
func (r Role) MayServe() bool { return r == Original || r == Clone }

// RoleOf returns the role of the computer with the given Hardware.ID. site is nil if the secondary
// site does not answer. A site that is behind the record was restored or rebuilt, and can neither
// fence the computer nor lift its fence.
func (r *Record) RoleOf(hardware string, site *SiteStatus) Role {
	owner, failedOver := r.Hardware, r.Fenced
	if site != nil && site.Epoch >= r.Epoch {
		if failedOver = site.FailedOver; site.Description != nil && !(r.Claim && hardware == r.Hardware) {
			owner = site.Description.Hardware.ID
		}
	}
	switch {
	case failedOver: // also on other hardware, which may be the server after a repair
		return FailedOver
	case hardware == owner:
		return Original
	case hardware == r.Hardware, r.Fenced && owner != r.Hardware:
		return Replaced
	}
	return Clone
}
