package source

import (
	"context"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/journal"
	"github.com/redoubt-dr/redoubt/ship"
)

// A kind is the way in which a group gets the content of its disks: servedKind journals the writes of
// NBD clients, and capturedKind reads cuts of a machine. The rest of the package calls these methods
// or reads the traits, and does not ask which kind it has.
type kind interface {
	diskAccess

	// watch runs for as long as the group does.
	watch(ctx context.Context)
	// keepRoom starts what frees space in a writer's journal, whether or not it replicates.
	keepRoom(ctx context.Context, wg *sync.WaitGroup)
	// replicate starts what journals the changes that the secondary site lacks.
	replicate(ctx context.Context, wg *sync.WaitGroup)
	// firstCopy returns when the secondary site has all disks, and the copier's state says so.
	firstCopy(ctx context.Context, cursor *journal.Cursor) error
	// join works on the copy of an added disk, and is called until the secondary site has it.
	join(ctx context.Context, id redoubt.DiskID) error
	// mark places a durable bookmark. For b.App it freezes the applications meanwhile.
	mark(ctx context.Context, b redoubt.Bookmark) (Bookmarked, error)
	// compare does one attempt of a verification, and returns the pause before the next.
	compare(a *attempt) (time.Duration, error)

	// readAhead is polled by a planned failover before its tenant is asked to leave, until little is left to read.
	readAhead(ctx context.Context, job uint64) (done bool, err error)
	// readLastWrites is polled by a planned failover whose tenant has left, until the journal has
	// all that the tenant wrote. cancelLastRead ends the work of both, if there is any.
	readLastWrites(ctx context.Context, job uint64) (done bool, err error)
	cancelLastRead()
	// estimateLastRead returns the cost of that work, without the time on the link.
	estimateLastRead(ctx context.Context, fullRead bool) (Estimate, error)
	// stop ends all writes for a planned failover. On an error everything is as it was.
	stop(ctx context.Context, o *ship.JobOrder) (*ship.JobReport, error)

	backlog() backlog
	// describe adds what only this kind knows to a status.
	describe(s *Status)
}

// diskAccess is the part of a kind that opens and closes disks which are not images of this host.
type diskAccess interface {
	// backing returns such a disk.
	backing(d redoubt.Disk) blockdev.Backing
	// readable reports whether the disks can be read now without a cut.
	readable() bool
	// take waits for an open cut, and keeps the next from starting until release is called.
	take(ctx context.Context) (release func(), err error)
	// openReplica prepares the disks of a replica that is being opened for the replay of its journal.
	openReplica(o *opening) error
	// openReverse prepares the disks for a reverse stream, and gives them its sizes. The caller holds step.
	openReverse(disks []redoubt.Disk) error
	// recheckStorage makes the next comparison of a replica cover what its machine would start from.
	recheckStorage(ctx context.Context) error
	// endApplying ends reverse replication's use of the disks. closeStorage does not drain them first.
	endApplying() error
	closeStorage() error
	// failBack is endApplying for a host that becomes the writer of w's epoch. The caller holds step.
	failBack(ctx context.Context, w ship.Welcome) error
}

// traits are the facts about a kind on which shared code depends.
type traits struct {
	journalsEveryWrite bool // otherwise the disks can be ahead of the journal
	servesDisks        bool // clients use the disks through the daemon, which alone changes their sizes
	watchesDisks       bool // the disks are images that the daemon inspects, and leaves traces on
	copiesInCuts       bool // each cut also continues the copy of new disks and ranges
	movesBetweenHosts  bool // another host of a cluster can take the group over with the same disks

	refusals map[string]refusal // by the operation that the kind does not support
	// addDiskHint tells how to supply a missing disk, given its name and size. afterAddHints follow all those.
	addDiskHint   string
	afterAddHints []string
}

// The operations that a kind may refuse, as errors name them.
const (
	opGrow      = "grow disk"
	opJointMark = "create the multi-group bookmark"
	opRepair    = "repair group"
	opSeed      = "write a seed file (an offline first copy) of group"
)

type refusal struct{ why, hint string }

// supports returns an error if the kind refuses an operation.
func (t *traits) supports(op, object string) error {
	if r, refused := t.refusals[op]; refused {
		return &redoubt.Error{Op: op, Object: object, Err: obstacle("%s", r.why), Hint: r.hint}
	}
	return nil
}

// backlog is what the disks are known to hold and the journal does not have yet, in bytes.
type backlog struct {
	changed, unscanned uint64
	scan               ship.Scan
	activity           string // what the host is doing about it; empty if there is nothing to do
}

func (b backlog) bytes() uint64 { return b.changed + b.unscanned }

// chooseKind returns the kind that the group's configuration asks for. The shared parts exist.
func chooseKind(g *Group) (kind, traits) {
	if g.cfg.captured() {
		return newCapturedKind(g)
	}
	return newServedKind(g)
}
