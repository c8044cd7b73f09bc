package relay

import (
	"time"

	"github.com/redoubt-dr/redoubt"
)

// Status is what a relay holds.
type Status struct {
	Room, Used int64         // bytes; Room is less than configured if the file system has less
	Growth     float64       // of Used, in bytes a second, over the last minutes
	FullIn     time.Duration // at that rate; 0: it does not grow
	Full       bool          // at least one group waits for room
	// Lost says what was here and is gone, for a day from LostAt on; empty: nothing.
	Lost   string
	LostAt time.Time
	Groups []GroupStatus // by host, group and epoch
}

// GroupStatus is what a relay holds of one epoch of a group.
type GroupStatus struct {
	Host      string
	Group     redoubt.GroupID
	UUID      string
	Epoch     redoubt.Epoch
	Connected bool        // the host deposits
	Held      redoubt.LSN // the last LSN that is durable here
	Committed redoubt.LSN // the last one that the secondary is known to have

	// Bytes are those that the secondary is not known to have. Oldest and Newest are the times of
	// their first and last write by the host's clock, zero if there are none.
	Bytes          int64
	Oldest, Newest time.Time

	Received int64   // bytes from the host since the relay started
	Rate     float64 // of Received, in bytes a second
	Full     bool    // the host waits for room
	Refused  string  // why the secondary takes nothing at present
	Stranded bool    // it never will: the writes stay until they are dropped
}
