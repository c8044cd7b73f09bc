package server

import (
	"context"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
)

// Announcement tells the secondary site that a server is shutting down, or that its daemon has started.
type Announcement struct {
	Group redoubt.GroupID `json:"group"`
	// Daemon is random, and changes with each start of the daemon. It lets the site ignore a call that is
	// late or repeated.
	Daemon string `json:"daemon"`
	// LastPoint is the point that has the applications' last writes. It is zero at a start, and if no such
	// point could be taken.
	LastPoint redoubt.Position `json:"last_point,omitzero"`
}

// SendShutdown announces a shutdown.
func (a Announcement) SendShutdown(ctx context.Context, call rpc.CallFunc) error {
	return call(ctx, MethodShutdown, a, new(any))
}

// Downtime is the time from an announced shutdown to the server's next recovery point.
type Downtime struct {
	Since time.Time `json:"since"` // of the last shutdown
	// Running says that the server's daemon has started since.
	Running bool `json:"running,omitempty"`
	// Complete says that the newest point has all that the applications have written.
	Complete bool `json:"complete,omitempty"`
	// Excused says that the newest point is the last one of a shutdown, so its age is not a fault.
	Excused bool `json:"excused,omitempty"`
	// Left is the rest of the grace period. It begins at the shutdown, and again at the boot.
	Left time.Duration `json:"left"`
}
