package source

// A protected server loses its journal at each reboot, and then begins a new epoch by a
// resynchronisation. If it has kept its backlog, that takes the place of most of the comparison. A
// verification follows, and marks the recovery points in between if it finds a difference.

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/disk/capture"
	"github.com/redoubt-dr/redoubt/internal/disk/trust"
)

// SendLastPoint takes a cut, and waits until the secondary site has stored it. It returns the point
// if it is in the journal, even with an error.
func (p Premises) SendLastPoint(ctx context.Context) (at redoubt.Position, _ error) {
	k, ok := p.kind.(*capturedKind)
	if !ok || !p.contact.stream().Connected {
		return at, fmt.Errorf("the group is not replicating: %w", redoubt.ErrUnavailable)
	}
	err := k.cutUntilPoint(ctx, neverGiveUp)
	if err == nil {
		at = p.journal.Head()
	}
	for err == nil && p.shipped() < at.LSN {
		err = uptime.Sleep(ctx, ackPoll)
	}
	return at, err
}

// Backlog returns what the secondary site lacks of the disks as of a cut, and the ID of that cut. The ID is
// empty if that is not known, or the disks are in doubt. The group must have stopped running.
func (p Premises) Backlog() (b capture.Backlog, cut string) {
	k, ok := p.kind.(*capturedKind)
	if !ok {
		return b, ""
	}
	select {
	case k.turn <- struct{}{}:
		defer func() { <-k.turn }()
	default:
		return b, ""
	}
	b = capture.Backlog{UUID: p.authority.uuid(), First: p.shipped(), Last: p.journal.Head(), Disks: map[string]capture.DiskBacklog{}}
	unsent, err := p.journal.Dirty(b.First)
	_, abandoned := p.abandonedAfter()
	_, gap := p.journal.Gap()
	complete := err == nil && !abandoned && !gap && p.secondary() != nil && k.epoch == b.Last.Epoch
	p.verify.mu.Lock()
	defer p.verify.mu.Unlock()
	if !complete || p.verify.state.Trust.Worst().Doubt > trust.Unverified {
		return b, ""
	}
	b.Unverified = p.verify.state.Resumed
	for id, w := range k.work {
		if k.owns(w.Disk.Name) && !w.absent && !w.outgrown {
			d := w.Backlog()
			d.Changed = append(d.Changed, unsent[id]...)
			b.Disks[w.Disk.Name] = d
		}
	}
	return b, k.since
}

// backlogAfterReboot returns the machine's backlog if the epoch begins at a position for which it holds.
func (c *capturer) backlogAfterReboot(epoch redoubt.Epoch) (_ capture.Backlog, cut string, _ error) {
	machine, _ := c.hypervisor() // without one, the cuts report the error
	resumer, ok := machine.(capture.Resumer)
	r := c.copy.snapshot().Resync
	if !ok || r == nil || r.Epoch != epoch {
		return capture.Backlog{}, "", nil
	}
	b, cut := resumer.Resume()
	sameGroup := b.UUID == "" || b.UUID == c.authority.uuid()
	fits := !b.Last.IsZero() && r.Lineage.Shared(b.Last, epoch) == r.Base.LSN && r.Base.LSN >= b.First
	if cut == "" || !sameGroup || !fits {
		return capture.Backlog{}, "", nil
	}
	c.log.Info("continuing from before the reboot; the disks will be verified in the background", "from", r.Base.String())
	return b, cut, errors.Join(
		c.verify.change(func(s *verifyState) { s.Resumed = cmp.Or(b.Unverified, r.Base) }),
		c.verify.report(trust.StoppedUncleanly, "the server has rebooted", c.verify.allDisks()...))
}

// judgeBacklog takes the disks that a finished pass has found to differ.
func (s *verifyState) judgeBacklog(p *pass, differing []redoubt.DiskID) {
	if !s.Resumed.IsZero() {
		const cause = "a verification found changes that were made while the server was off, and that its recovery points lack"
		s.Trust = s.Trust.Apply(trust.Report{Event: trust.FoundDamaged, After: s.Resumed, Damage: cause}, differing...)
	}
	if p.Trusts.Number >= s.Trusted.Number {
		s.Resumed = redoubt.Position{}
	}
}
