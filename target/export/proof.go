package export

// The proof before a failback.
//
// Reverse replication finds what differs from journals and lineages, which is fast but rests on
// assumptions. So when it has shipped that, two comparisons check the result while clients write:
//
//  1. Production against the stored history. A difference means that production's files are
//     damaged. The proof copies nothing from it and fails, and the old primary is told to verify itself.
//  2. Production against the old primary. The old primary saves the blocks that differ as a
//     branch, they are shipped, and the comparison is repeated.
//
// A proof lapses when the stream connects again, when the old primary reports a difference or a
// suspicion, and when a failback is asked for. All three copies store chunk digests, so a repeated
// proof reads only what was written since. It is not durable: a restart makes a new one.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/disk/branchid"
	"github.com/redoubt-dr/redoubt/internal/disk/diskcopy"
	"github.com/redoubt-dr/redoubt/internal/disk/verifyschedule"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

const (
	// proofRate is the most bytes a second of production that a proof reads.
	proofRate = 256 << 20
	// proofCatchUp bounds the wait for a copy that lags behind production.
	proofCatchUp = 30 * time.Second
)

// ErrProductionDiffers is the cause of Proof.Err when production does not hold what its stored
// history has at the same position.
var ErrProductionDiffers = fmt.Errorf("the files of the production disks are damaged: %w", redoubt.ErrCorrupt)

// Proof says how far it is proven that the old primary equals production and the stored history.
type Proof struct {
	Proven    time.Time // when the valid proof ended; zero if there is none
	Step      string    // the comparison that runs, such as states.ProofHost
	Done, All uint64    // its blocks
	Repaired  uint64    // bytes that differed unexpectedly and were shipped
	Branch    string    // at the old primary, with their earlier content
	Err       error     // why the last attempt failed
}

// prover is the state of the proof of one reverse replication.
type prover struct {
	wake bell.Bell // rung when a proof is wanted

	mu       sync.Mutex
	proof    Proof
	lapses   uint64 // counts the events that make a proof void
	doubt    doubt  // the last one that heedDoubts saw
	unproven bool   // the operator fails back without a proof
}

// status returns the proof, and whether a failback requires one.
func (pr *prover) status() (_ Proof, required bool) {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	return pr.proof, !pr.unproven
}

func (pr *prover) change(fn func(*Proof)) {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	fn(&pr.proof)
}

// lapse makes the present proof, and one that is being made, void.
func (pr *prover) lapse() {
	pr.mu.Lock()
	pr.lapses++
	pr.proof.Proven, pr.proof.Err = time.Time{}, nil
	pr.mu.Unlock()
	pr.wake.Ring()
}

// require sets whether the next failback needs a new proof or goes without.
func (pr *prover) require(proof bool) {
	pr.mu.Lock()
	pr.unproven = !proof
	pr.mu.Unlock()
	if proof {
		pr.lapse()
	}
}

// doubt is what verification has against the copies. The zero value is nothing.
type doubt struct {
	suspicion string // the host's warning, which is only compared with its earlier value
	differed  int64  // when the last pass ended, if it found differences
	damaged   bool   // production differs from its stored history
}

// heedDoubts lets the proof lapse if verification has found a new difference or suspicion.
func (r *reverse) heedDoubts() {
	g, _ := r.p.node.o.Node.Catalog().Group(r.p.Group)
	standing, _ := r.p.node.o.Store.Verified(&g) // health reports a document that cannot be read
	now := doubt{suspicion: standing.Suspicion, damaged: r.p.damaged.Load() != nil}
	if last := standing.Last; last != nil && last.Differing > 0 {
		now.differed = cmp.Or(last.Finished, 1)
	}
	r.prover.mu.Lock()
	news := now != doubt{} && now != r.prover.doubt
	r.prover.doubt = now
	r.prover.mu.Unlock()
	if news {
		r.prover.lapse()
	}
}

// keepProven makes a proof whenever there is none, until the stream ends.
func (r *reverse) keepProven() {
	for failures := 0; r.ctx.Err() == nil; {
		r.heedDoubts()
		wait := askEvery
		switch s := r.p.reverseStatus(); {
		case s == nil || !s.Connected || !s.resynced:
			wait = 5 * poll
		case s.Proof.Proven.IsZero():
			if err := r.prove(); err != nil {
				failures++
				wait = verifyschedule.ProofRetry.After(failures)
			} else {
				failures, wait = 0, 0
			}
		}
		r.prover.wake.Wait(r.ctx, time.After(wait))
	}
}

// prove runs both comparisons once and records the result. It returns nil without a proof if it
// had to repair something.
func (r *reverse) prove() error {
	pr, progress := &r.prover, r.paceProof()
	pr.mu.Lock()
	lapses, failedBefore := pr.lapses, pr.proof.Err != nil
	pr.mu.Unlock()
	equal, err := false, r.p.compareWithHistory(r.ctx, compare.Options{Progress: progress(states.ProofProduction)})
	if err == nil {
		equal, err = r.compareWithOldPrimary(progress(states.ProofHost))
	} else if errors.Is(err, ErrProductionDiffers) {
		r.reportDamage()
	}
	if err != nil && r.ctx.Err() == nil && !failedBefore {
		r.p.log.Warn("cannot verify yet that the host's disks match the production disks", "err", err, "hint", redoubt.Hint(err))
	}
	pr.mu.Lock()
	defer pr.mu.Unlock()
	pr.proof.Step, pr.proof.Done, pr.proof.All, pr.proof.Err = "", 0, 0, err
	if equal && err == nil && lapses == pr.lapses {
		pr.proof.Proven = r.p.node.o.Now()
	}
	return err
}

// paceProof waits until a proof may begin. Its result returns, for a step, the function that records
// the progress and pauses the proof. Disks that are compared in a single window are not worth a pause.
func (r *reverse) paceProof() func(step string) func(done, all uint64) {
	var size uint64
	for _, d := range r.p.Disks {
		size += d.Size
	}
	pacer := &proofPacer{requests: r.p.requests, urgent: func() bool {
		return size <= compare.WindowChunks*compare.ChunkSize || r.p.proofAwaited.Load()
	}}
	pacer.begin(r.ctx)
	return func(step string) func(done, all uint64) {
		return func(done, all uint64) {
			r.prover.change(func(pr *Proof) { pr.Step, pr.Done, pr.All = step, done, all })
			pacer.step(r.ctx)
		}
	}
}

func (r *reverse) compareWithOldPrimary(progress func(done, all uint64)) (equal bool, err error) {
	c, err := r.connectToCompare(r.ctx)
	if err != nil {
		return false, err
	}
	defer c.Close()
	var differing []compare.DiskExtent
	found, err := r.p.verify(r.ctx, c, compare.Options{Progress: progress,
		OnDiffer: func(x compare.DiskExtent) { differing = compare.AppendExtent(differing, x, compare.MaxSaved) }})
	if err != nil {
		return false, err
	}
	if len(differing) == 0 {
		_ = c.Report(found.Record) // it only hurries the old primary's own pass
		return true, nil
	}
	branch, err := c.Save(differing)
	if err != nil {
		return false, err
	}
	r.p.log.Warn("the host's disks differ from the production disks; sending the blocks that differ", "position", found.At.String(), "blocks", found.Differing, "branch", branch)
	r.prover.change(func(pr *Proof) { pr.Branch = branch })
	if err := r.ship(differing); err != nil {
		return false, err
	}
	// The branch is named after the point under it, without which it cannot be opened.
	if id := branchid.Parse(branch); id.AtHost() {
		base := redoubt.Position{Epoch: id.Epoch, LSN: id.After}
		if err := r.p.node.pinBranch(r.ctx, r.p.Group, branchPin(branch), base); err != nil {
			r.p.log.Warn(cannotPinBranch, "point", base.String(), "err", err)
		}
	}
	return false, nil
}

// reportDamage makes the host compare its disks with the stored history, because it may have received
// damaged blocks. A failure is ignored, because the proof is retried.
func (r *reverse) reportDamage() {
	ctx, cancel := context.WithTimeout(r.ctx, compareDial)
	defer cancel()
	if c, err := r.connectToCompare(ctx); err == nil {
		defer c.Close()
		if _, err := c.Open(compare.Ask{Group: r.p.Group, UUID: r.p.UUID}); err == nil {
			_ = c.Report(compare.Record{Differing: 1})
		}
	}
}

// checkImages returns an error if the old primary reports that an image is unusable, for example
// because it was deleted. No other error counts: a failback without a proof must not need a comparison.
func (r *reverse) checkImages(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, compareDial)
	defer cancel()
	if c, err := r.connectToCompare(ctx); err == nil {
		defer c.Close()
		if _, err := c.Open(compare.Ask{Group: r.p.Group, UUID: r.p.UUID, Stored: true}); errors.Is(err, redoubt.ErrFailed) {
			return err
		}
	}
	return nil
}

// ship copies extents to the old primary and waits until they are there.
func (r *reverse) ship(extents []compare.DiskExtent) error {
	q := diskcopy.NewQueue(r.queueOptions(func(bytes uint64) { r.prover.change(func(pr *Proof) { pr.Repaired += bytes }) }), diskcopy.Progress{})
	for _, x := range extents {
		if err := q.Send(r.ctx, x.Disk, x.Extent); err != nil {
			return err
		}
	}
	return q.Drain(r.ctx)
}

// connectToCompare connects to the old primary. The end of ctx ends the connection.
func (r *reverse) connectToCompare(ctx context.Context) (*compare.Client, error) {
	dialCtx, cancel := context.WithTimeout(ctx, compareDial)
	defer cancel()
	conn, err := r.p.dialCompare(dialCtx, r.address())
	if err != nil {
		return nil, err
	}
	return compare.NewClient(ctx, conn)
}
