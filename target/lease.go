package target

import "github.com/redoubt-dr/redoubt"

// Lease keeps a recovery point from being pruned, as an open view does, until release is called or
// this node stops. It does not check that the point exists.
func (o *pointOpener) Lease(id redoubt.GroupID, p redoubt.Position) (release func()) {
	return o.leases.Take(id, p)
}
