package ship

import (
	"time"

	"github.com/redoubt-dr/redoubt"
)

// RelayStatus is a relay as one Sender sees it.
type RelayStatus struct {
	Name      string
	Connected bool
	InUse     bool  // deltas are deposited there; the first of these delivers
	Err       error // why it is not connected, or is passed over
	Holding         // as it said last
}

// Entrusted are the writes that neither the journal nor the secondary has, but only relays.
type Entrusted struct {
	After, UpTo redoubt.LSN // both 0 if there are none
	Bytes       int64       // that they took in the journal, about
	Since       time.Time   // none of them is older
}

// WayStatus is a snapshot of a Sender's way over relays.
type WayStatus struct {
	Relays    []RelayStatus // in order of preference
	Deposited uint64        // encoded bytes, each delta once; counts from the Sender's start
	Held      redoubt.LSN   // up to here a relay or the secondary has everything
	// WaitsUntil, if not zero, is when entrusted writes that no relay answers for become a gap.
	WaitsUntil time.Time
}
