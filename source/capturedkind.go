package source

import (
	"context"
	"errors"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/journal"
	"github.com/redoubt-dr/redoubt/ship"
)

// capturedKind is the kind of a group whose machine keeps its own disks, which are read through cuts.
// See docs/internals/capture.md. The methods that take a cut of their own are in capturetasks.go.
type capturedKind struct {
	*capturer
	group             *Group
	earlyCut, lastCut jobCut // only the planned failover's goroutine uses them
}

func newCapturedKind(g *Group) (kind, traits) {
	disks := &machineDisks{core: g.core, authority: g.authority, verify: g.verify, turn: make(chan struct{}, 1), users: semaphore.NewWeighted(storageUsers)}
	k := &capturedKind{group: g, capturer: &capturer{machineDisks: disks, contact: g.contact, copy: g.copy, leaves: g.leaves, growth: g.growth}}
	name := string(g.cfg.Name)
	return k, traits{
		copiesInCuts: true, movesBetweenHosts: true,
		addDiskHint: "give the VM a writable disk %[1]s of %[2]d bytes, and run redoubt vm protect with --overwrite %[1]s",
		refusals: map[string]refusal{
			opGrow:      {"the VM keeps its own disks", "enlarge the disk in the hypervisor, for example with virsh blockresize; Redoubt follows at the next snapshot"},
			opJointMark: {"group " + name + " is captured by snapshots, so its writes cannot be held back", "leave the group out, and give it a bookmark of its own"},
			opRepair:    {"Redoubt writes to the disks of this VM only in a failback", "if the VM's disks are right, run redoubt resync " + name + "; otherwise fail over and fail back"},
			opSeed:      {"a VM that keeps its own disks cannot be seeded", "let the first copy run over the network"},
		},
	}
}

// keepRoom does nothing, because cuts wait while the journal is full.
func (*capturedKind) keepRoom(context.Context, *sync.WaitGroup) {}

func (k *capturedKind) replicate(ctx context.Context, wg *sync.WaitGroup) {
	wg.Go(func() { k.run(ctx) })
}

// firstCopy waits until the secondary site has stored the first recovery point that this start has
// made in the present epoch.
func (k *capturedKind) firstCopy(ctx context.Context, _ *journal.Cursor) error {
	for {
		k.mu.Lock()
		first := k.first
		k.mu.Unlock()
		if first.Epoch == k.journal.Epoch() && first.LSN <= k.shipped() {
			return k.copy.finish(first.LSN)
		}
		if err := uptime.Sleep(ctx, settlePoll); err != nil {
			return err
		}
	}
}

// join only waits, because the cuts copy the disk and append its join record.
func (k *capturedKind) join(ctx context.Context, _ redoubt.DiskID) error {
	_ = uptime.Sleep(ctx, k.cfg.PollInterval)
	return k.group.roster.confirm(ctx, k.journal.Head().LSN)
}

func (k *capturedKind) backlog() backlog {
	st := k.status()
	b := backlog{changed: st.Pending, unscanned: st.Unscanned, scan: st.Scan}
	if st.Err != nil && !errors.Is(st.Err, errWaiting) {
		b.activity = "the host cannot take a snapshot of the machine yet: " + st.Err.Error()
	} else if st.Unscanned > 0 {
		b.activity = "the host is comparing the machine's disks with the secondary site"
		if left := st.Scan.Remaining; left > 0 {
			b.activity += "; about " + left.String() + " left"
		}
	} else if st.Err != nil || st.Pending > 0 {
		b.activity = "the host is reading the machine's last changes"
	}
	return b
}

// describe counts the progress of the copy in bytes of the disks that the cuts have passed.
func (k *capturedKind) describe(s *Status) {
	st, size := k.status(), k.copy.size()
	s.Capture, s.CopyDone, s.CopyTotal = &st, 0, size
	if s.CopyComplete {
		s.CopyDone = size
	} else if !st.LastCut.IsZero() {
		s.CopyDone = size - min(size, st.Pending+st.Unscanned)
	}
}

// openReplica opens the storage, and keeps the journal from being replayed over the disks of a VM
// that may have run since. Those disks have no trace, so the secondary site is asked. If it does not
// answer, the journal is replayed, because it may hold the only copy of its writes.
func (k *capturedKind) openReplica(o *opening) error {
	if err := k.beginApplying(); err != nil {
		return err
	}
	role, head := o.authority.Role(), o.journal.Head()
	if o.journal.Applied() == head.LSN || !o.mayHaveFailedBack(role.Epoch) {
		return nil
	}
	o.log.Warn("the journal may be older than the VM's disks, and is not replayed; the disks must be compared", "head", head.String())
	role.Replaced = true
	if err := o.authority.amend(role); err != nil {
		return err
	}
	return o.journal.SetApplied(head.LSN)
}

// mayHaveFailedBack reports whether the secondary site answers that a host may have written after epoch e.
func (o *opening) mayHaveFailedBack(e redoubt.Epoch) bool {
	question := ship.Hello{Group: o.cfg.Name, Source: o.host.Name} // see ship.Hello.Inquires
	err := o.contact.anyTarget(context.Background(), question, func(_ string, w ship.Welcome) error {
		hostTookOver := w.Cuts // an epoch is marked when its host connects as the writer
		if w.Epoch > e+1 || w.Epoch > e && hostTookOver {
			return nil
		}
		return redoubt.ErrNotFound
	})
	return err == nil
}

func (k *capturedKind) openReverse(disks []redoubt.Disk) error {
	if k.fits(disks) {
		return k.growth.catchUpSizes(disks)
	}
	k.group.replica().swap(nil)
	if err := k.endApplying(); err != nil { // a disk may have been added or enlarged since
		return err
	}
	err := errors.Join(k.beginApplying(), k.verify.discardUnwatchedSums())
	if err == nil {
		err = k.growth.catchUpSizes(disks)
	}
	if role := k.authority.Role(); err == nil && role.Mode == ModeFenced && k.journalIncomplete(role) {
		err = k.adoptStorageSizes()
	}
	if err != nil { // an operator cannot enlarge a disk that is locked
		return errors.Join(err, k.endApplying())
	}
	return nil
}

// adoptStorageSizes follows a VM's disks that grew after its last cut, so that its branch has the
// whole disks. The VM's storage is open, and the caller holds step.
func (k *capturedKind) adoptStorageSizes() error {
	gr := k.growth
	for _, d := range gr.authority.identity().Disks {
		v, open := gr.disks.Volume(d.Name)
		if !open || !k.owns(d.Name) {
			continue
		}
		err := k.use(d.Name, func(disk capture.Disk) error {
			d.Size = min(disk.Size(), redoubt.MaxDiskSize)
			d.Size -= d.Size % uint64(max(redoubt.SectorSize, d.Sector))
			return nil
		})
		if from := v.Disk().Size; err == nil && d.Size > from {
			err = gr.disks.Resize(d.ID, from, d.Size, func() error { return gr.storeToldSize(d) })
		}
		if err != nil {
			return err
		}
	}
	return nil
}
