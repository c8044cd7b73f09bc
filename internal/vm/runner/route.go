package runner

import (
	"context"
	"sync"

	"github.com/redoubt-dr/redoubt"
)

// A route says where the disks of a VM are served.
type route struct {
	node  string
	epoch redoubt.Epoch
	valid context.Context // ends when the disks have moved
}

// A router holds the current route of a VM. Its methods may be called concurrently.
type router struct {
	mu         sync.Mutex
	route      route
	invalidate context.CancelFunc
}

func (r *router) current() route {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.route
}

// follow takes the route from an order. It reports false for a late order from a node that the disks have left.
func (r *router) follow(o Order) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.invalidate == nil:
		r.route.valid, r.invalidate = context.WithCancel(context.Background())
	case r.route.epoch == 0: // The order is for a test, or an earlier version has stored it. The tunnels are still good.
	case o.Epoch < r.route.epoch:
		return false
	case o.Epoch > r.route.epoch:
		r.invalidate()
		r.route.valid, r.invalidate = context.WithCancel(context.Background())
	}
	r.route.node, r.route.epoch = o.Node, o.Epoch
	return true
}
