package source

// A machine may lose its record of changed blocks when it stops or starts, and has none after reverse
// replication. If the journal is known to describe the disks at such a moment, the capturer continues
// from a new cut without reading it. In any other case the disks are compared.

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/ship"
)

const (
	// baselineWait limits each wait for a cut while the guest is down.
	baselineWait = 20 * time.Second
	// proofLasts is the age up to which a proof can be that of the failback.
	proofLasts = 30 * time.Minute
)

// ReadChanges journals the changes that the machine of a captured group knows of, if it can. It does
// not wait for a comparison.
func (p Premises) ReadChanges(ctx context.Context) {
	if k, ok := p.kind.(*capturedKind); ok {
		// The next cut reports the error.
		_ = k.cutUntilPoint(ctx, func(error) bool { return k.status().Unscanned > 0 })
	}
}

// KeepTracking calls change, which stops or starts the machine without letting its guest run, and
// returns its error. If the journal had all of the disks before, they are not compared afterwards.
// undisturbed is called last, and confirms that no other program has let the guest run meanwhile.
func (p Premises) KeepTracking(ctx context.Context, change func() error, undisturbed func() bool) error {
	k, ok := p.kind.(*capturedKind)
	if !ok || !k.hasSavedCut() { // the guest must not wait for the cut of a comparison
		return change()
	}
	wait, cancel := context.WithTimeout(ctx, baselineWait)
	defer cancel()
	release, err := k.take(wait)
	if err != nil {
		return change()
	}
	defer release()
	k.checkInterference(ctx)
	complete := k.journalHasDisks(ctx)
	if err := change(); err != nil || !complete {
		return err
	}
	id, err := k.unreadCut(ctx, k.since)
	if err == nil && undisturbed() {
		k.since = id
		err = k.savePoint()
	}
	if err != nil {
		k.log.Warn("cannot keep track of the VM's changed blocks, so its disks may be compared", "err", err)
	}
	return nil
}

func (c *capturer) hasSavedCut() bool {
	saved, _, err := loadState[captureState](c.core, captureKey)
	return err == nil && saved.Epoch == c.journal.Epoch() && saved.Cut != ""
}

// journalHasDisks reports whether the journal is known to describe the disks as they are now. The caller holds turn.
func (c *capturer) journalHasDisks(ctx context.Context) bool {
	machine, err := c.hypervisor()
	if err != nil || c.prepare() != nil {
		return false
	}
	caughtUp := c.since != "" && c.idle()
	return caughtUp && machine.Unchanged(ctx, c.since, c.names())
}

// unreadCut takes a cut only for its ID. The caller holds turn.
func (m *machineDisks) unreadCut(ctx context.Context, since string) (id string, _ error) {
	machine, err := m.hypervisor()
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, baselineWait)
	defer cancel()
	cut, err := machine.Cut(ctx, since, m.names())
	for try := 1; errors.Is(err, capture.ErrBusy) && try < cutTries && uptime.Sleep(ctx, stopPoll) == nil; try++ {
		cut, err = machine.Cut(ctx, since, m.names())
	}
	if err != nil {
		return "", err
	}
	for _, d := range m.authority.identity().Disks {
		view := cut.Disk(d.Name)
		if same := view != nil && view.Size()/redoubt.SectorSize == d.Size/redoubt.SectorSize; m.owns(d.Name) && !same {
			err = obstacle("disk %s was detached or resized", d.Name)
		}
	}
	return cut.ID(), errors.Join(err, cut.Check(), cut.Close())
}

// storageProof says that production has found the disks of this replica equal to its own.
type storageProof struct {
	epoch   redoubt.Epoch
	trusted generation // of the stored sums; each doubt, and each opening of the storage, begins another
	voided  int        // verifier.voided when the proof began
	time    time.Time
}

// voidProof ends the last proof, and any that is being made.
func (v *verifier) voidProof() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.voided++
}

// provenIn reports whether the disks have a proof from that epoch, and nothing has put it in doubt.
// A failback without a proof calls recheckStorage too, and so does not inherit an earlier one.
func (v *verifier) provenIn(epoch redoubt.Epoch) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	p := v.proof
	current := p.trusted == v.state.Trusted && p.voided == v.voided && time.Since(p.time) < proofLasts
	return p.epoch == epoch && current && len(v.state.Trust.Disks) == 0
}

// ProvenAt returns the position at which a failback has left a server's disks, synced and proven
// equal to production. It is zero if there was no such failback since the daemon started.
func (p Premises) ProvenAt() redoubt.Position {
	if k, ok := p.kind.(*capturedKind); ok {
		if at := k.provenAt.Load(); at != nil && p.verify.provenIn(at.Epoch) {
			return *at
		}
	}
	return redoubt.Position{}
}

// failBack makes the proven disks of a VM the cut from which w's epoch continues. A server takes its
// next cut after a restart, so its rescue system passes the proof on: see ProvenAt.
func (k *capturedKind) failBack(ctx context.Context, w ship.Welcome) error {
	wasOpen := k.applying.Load()
	if err := k.endApplying(); err != nil || !wasOpen {
		return err
	}
	fork, _ := w.Lineage.Find(w.Epoch)
	atFork := k.journal.Head() == redoubt.Position{Epoch: fork.Parent, LSN: fork.At}
	uncovered := func(d redoubt.Disk) bool {
		return !slices.ContainsFunc(w.Disks, func(there redoubt.Disk) bool { return there.ID == d.ID && there.Size == d.Size })
	}
	if !atFork || !k.verify.provenIn(fork.Parent) || slices.ContainsFunc(k.authority.identity().Disks, uncovered) {
		return nil
	}
	if k.cfg.Server {
		k.provenAt.Store(&redoubt.Position{Epoch: fork.Parent, LSN: fork.At})
		return nil
	}
	// The caller holds authority.step, which is normally locked after turn. The timeout prevents a deadlock.
	wait, cancel := context.WithTimeout(ctx, stopPoll)
	defer cancel()
	release, err := k.take(wait)
	if err != nil {
		return nil
	}
	defer release()
	id, err := k.unreadCut(ctx, "")
	if err != nil {
		k.log.Info("cannot continue from the failback's verification, so the VM's disks will be compared", "err", err)
		return nil
	}
	if err := k.flush(fork.At); err != nil {
		return err
	}
	return k.putState(captureKey, captureState{Epoch: w.Epoch, Cut: id, LSN: fork.At})
}
