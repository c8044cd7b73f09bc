package service

import (
	"fmt"
	"slices"
	"strings"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// inUseWarning says who uses a disk at a node, what a move does to them, and what to do instead.
func inUseWarning(d *adminv1.Disk, node, instead string) string {
	users := slices.Clone(d.GetPrograms())
	unknown := d.GetUnknownClients()
	switch {
	case unknown == 1:
		users = append(users, "a client over TCP or from a container")
	case unknown > 1:
		users = append(users, fmt.Sprintf("%d connections over TCP or from a container", unknown))
	case len(users) == 0:
		users = []string{"an NBD client"}
	}
	text := fmt.Sprintf("disk %s is in use on %s by %s", d.GetName(), node, strings.Join(users, ", "))
	if len(d.GetMounts()) > 0 {
		text += ", and is mounted at " + strings.Join(d.GetMounts(), ", ")
	}
	text += ": a failover or failback disconnects these clients, and data that they have not yet written to the disk is lost; " + instead
	if unknown > 0 {
		text += "; clients over TCP or from a container reconnect automatically after the failback unless you stop them"
	}
	return text
}
