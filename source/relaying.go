package source

import (
	"time"

	"github.com/redoubt-dr/redoubt/ship"
)

// RelayConfig says how far a group trusts relays. The zero value: only when its journal is full.
type RelayConfig struct {
	Safe   bool          // the journal lets go of what Copies relays hold
	Copies int           // relays that get each delta; 0 is 1
	Wait   time.Duration // for a silent relay that holds entrusted writes
}

// Relaying is a snapshot of a group's way over relays.
type Relaying struct {
	RelayConfig
	ship.WayStatus // while nothing is shipped, the relays have only their names
	Entrusted      ship.Entrusted
	HeldAt         time.Time // time of the oldest write after Held; zero if there is none
}
