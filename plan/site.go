package plan

import (
	"context"
	"net/netip"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/cluster/operation"
)

// Cluster is what a Driver needs of *cluster.Node.
type Cluster interface{ operation.Cluster }

// Site does to the groups and nodes what the steps of a run say. Every method
// may be called again for the same step, after a crash or by another node, while
// an earlier call may still be under way elsewhere; it then ends in the same state.
// Calls end soon after their context. They may be concurrent.
type Site interface {
	// Move opens a group as a test, fails it over or back, and returns what it
	// opened. It reports warnings with Warn.
	Move(ctx context.Context, m Move) ([]Disk, error)
	// Close takes a Move back: it ends the tests of the run, or gives the group
	// back to its source if the run failed it over and that is not committed.
	Close(ctx context.Context, m Move) (note string, err error)
	// Script runs a script to its end. The output is returned also with an error.
	Script(ctx context.Context, s Script) (Output, error)
}

// Placer is a Site that plans where groups are opened. With any other Site, that is the owner of each.
type Placer interface {
	// Place returns a node for the group of each step. It may leave groups out.
	Place(steps []Step) map[redoubt.GroupID]redoubt.NodeID
}

// ScriptFinder is a Site that can look for scripts. With any other Site, those of a removed node fail.
type ScriptFinder interface {
	// NodesWith returns the running nodes that have all the scripts, ordered by name.
	NodesWith(ctx context.Context, scripts []string) []redoubt.NodeID
}

// Addresser is a Site that knows the IP addresses of machines. With any other Site, scripts get none.
type Addresser interface {
	// Addresses returns those of the machine that a Move has moved. After a failback, they are those of its last failover.
	// For a cleanup, it returns none unless Close is going to take the Move back.
	Addresses(ctx context.Context, m Move, cleanup bool) ([]Address, error)
}

// Address is an IP address of a machine at home, and the one that its copy has in its place. They may be the same.
type Address struct{ Old, New netip.Addr }

// Sharer is a Site that shares disks over iSCSI. With any other Site, scripts get no shares.
type Sharer interface {
	// Shares returns the working shares of the disks that a Move has opened. It does not wait for others.
	Shares(ctx context.Context, m Move) ([]Share, error)
}

// Share says where iSCSI initiators find a disk.
type Share struct {
	Disk   string
	Portal string // HOST:PORT
	Target string // the IQN
}

// Move is a group step.
type Move struct {
	Run       string // PLAN/NUMBER
	Group     redoubt.GroupID
	Kind      catalog.RunKind
	Direction catalog.RunDirection
	Point     string         // as package admin reads it
	Node      redoubt.NodeID // that opens it; empty for a failback
	Hydrate   bool
	NoMachine bool
	Before    redoubt.Epoch // the group's epoch before the first attempt
	Attempt   uint64        // how often it was begun, at Node the last time
	By        string        // who started the run

	CreateVM      bool
	RescueAddress string
}

// Disk is a disk that a group step opened.
type Disk struct {
	Group    redoubt.GroupID
	Name     string
	Node     string // where URI can be reached
	URI      string // NBD
	Position string
	Time     time.Time // of the last write at Position
}

// Script is a script step.
type Script struct {
	Run, Step string
	Node      redoubt.NodeID // a master target, or a source
	Name      string
	Args, Env []string
	Limit     time.Duration
	Leave     bool
}

// Output is what a step wrote.
type Output struct {
	Tail   []byte // the last bytes of it
	Bytes  uint64 // all that it wrote
	Digest []byte // SHA-256 of all that it wrote
}
