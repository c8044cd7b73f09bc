package ship

import (
	"context"

	"github.com/redoubt-dr/redoubt"
)

// Account names the history that a source keeps at a relay.
type Account struct {
	Group redoubt.GroupID `json:"group"`
	UUID  string          `json:"uuid"`
	Epoch redoubt.Epoch   `json:"epoch"`
}

// Relays are those that a source names. Methods are called concurrently.
type Relays interface {
	// Names returns them in order of preference.
	Names() []string
	// Open connects to one, and returns when it has said what it holds. ctx bounds that alone.
	Open(ctx context.Context, name string, a Account) (Depot, error)
}

// Depot is a connection to a relay for one Account. A Sender keeps one to each relay, also
// while it deposits nothing there. Begin and Put are called one at a time, the others beside them.
type Depot interface {
	// Holding returns what the relay said last. It does not wait.
	Holding() Holding
	// Tell has the relay hear the newest terms soon. It does not wait.
	Tell(Terms)
	// Begin begins a run, which replaces the deltas that begin at or after w.Start.
	Begin(ctx context.Context, w *Warrant) error
	// Put sends the run's next delta, and waits while the relay is full, but not until the
	// delta is durable. It keeps nothing of d. After an error the Depot is closed.
	Put(ctx context.Context, d Sealed) error
	// Done is closed when the connection is over, or the relay was silent for some seconds.
	Done() <-chan struct{}
	// Err says why, then.
	Err() error
	// Close hangs up. It may be called again.
	Close() error
}

// Sealed is a delta with its seal.
type Sealed struct {
	First, Last         redoubt.LSN
	FirstTime, LastTime int64
	Parts               [][]byte // the encoding, in pieces
	Seal                []byte   // SealLen bytes
}

// Holding is what a relay says of an Account.
type Holding struct {
	// First and Last bound the newest stretch without a hole that is durable there, and Run
	// is that of its last delta. All are 0 if there is none.
	First redoubt.LSN `json:"first,omitempty"`
	Last  redoubt.LSN `json:"last,omitempty"`
	Run   Run         `json:"run,omitempty"`
	// Oldest is the first LSN that it holds at all: below First if there is a hole.
	Oldest redoubt.LSN `json:"oldest,omitempty"`
	// Committed is how far it knows the secondary to be; at least what it has deleted for that.
	Committed redoubt.LSN `json:"committed,omitempty"`
	Full      bool        `json:"full,omitempty"`
	Lost      bool        `json:"lost,omitempty"` // it has lost its state
	// Stuck says why it cannot deliver: it has no link, or is refused. A limit is no such cause.
	Stuck string `json:"stuck,omitempty"`
	// HeldBy names the limit that holds its deltas back, if one does.
	HeldBy string `json:"held_by,omitempty"`
}

// Terms are what a source tells a relay beside its deltas.
type Terms struct {
	Rate   int64 `json:"rate,omitempty"`   // the group's limit on the link, bytes a second; 0: none
	Urgent bool  `json:"urgent,omitempty"` // a planned failover is under way
	// Standby says that the deltas go another way: the relay delivers only once the source has left.
	Standby bool `json:"standby,omitempty"`
	// Committed and Whole are what the secondary has told the source.
	Committed redoubt.LSN `json:"committed,omitempty"`
	Whole     redoubt.LSN `json:"whole,omitempty"`
	// Entrusted is the last LSN that only relays have; 0: the journal has all.
	Entrusted redoubt.LSN `json:"entrusted,omitempty"`
	// Void says that the secondary refuses the runs below it for good: they may be deleted.
	Void Run `json:"void,omitempty"`
}
