package source

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/ship"
)

// follower is what a fenced source and a replica do alike: they ask who the writer is.
type follower struct{ *Group }

func (g *Group) follower() follower { return follower{g} }

// run asks the secondary, again and again, who the writer is, until
// ctx is done or this side has become the writer. A replica's stream comes in
// by itself, through Host.Hello.
func (m follower) run(ctx context.Context) {
	m.authority.step.Lock()
	m.receipts.ensure() // a crash may have come between the fence and it
	m.authority.step.Unlock()
	defer m.stranded.Store(nil)
	m.stopper.thaw() // no application stays frozen over disks that are read-only
	// Only a writer keeps what the secondary has without its redundancy.
	if err := m.journal.RemoveCursor(keepName); err != nil && !errors.Is(err, redoubt.ErrNotFound) {
		m.log.Warn("cannot release journal records that are no longer needed", "err", err)
	}
	// A master target that has been here ends the pause early.
	for ; ctx.Err() == nil; m.nudge.Wait(ctx, time.After(m.cfg.PollInterval)) {
		w, err := m.contact.ask(ctx)
		if err != nil {
			continue
		}
		m.contact.keepWelcome(w)
		if m.resyncHere(&w) { // nothing else makes this side the writer of that epoch
			if err = m.writer().resynchronise(ctx, w); err == nil {
				return
			}
			m.complain("cannot start the resynchronisation", "err", err, "hint", redoubt.Hint(err))
			continue
		}
		m.fenced().repeat(w)
		_ = m.roster.checkNumbers(w.Disks, w.NextDisk) // Group.Blocked reports it before reverse replication is tried
		if m.authority.Role().Mode == ModeReplica && states.Writer(w.Writer).IsNode() {
			m.authority.step.Lock()
			m.receipts.overtaken(w.Lineage, w.FirstEpoch)
			m.authority.step.Unlock()
		}
		if m.tryTakeover(w) {
			return
		}
	}
}

// tryTakeover makes this host the writer if w names it, and reports whether it has become the writer.
// If it cannot, no site takes writes, and Group.Blocked says so.
func (m follower) tryTakeover(w ship.Welcome) bool {
	if w.Writer != states.HostWriter(m.host.Name) || w.Epoch <= m.authority.Role().Epoch {
		m.stranded.Store(nil)
		return false
	}
	err := errors.New(w.Lost)
	if w.Lost == "" {
		if err = m.writer().enter(w); err == nil {
			return true
		}
		m.complain("the secondary site has made this host the group's writer, but this host cannot take over", "err", err, "hint", redoubt.Hint(err))
	}
	hint := "at the secondary site: if this host's disks hold the right data, run redoubt resync %[1]s; otherwise run redoubt failover unplanned %[1]s, commit the failover, and start reverse replication"
	if w.State == states.InitialSync {
		hint = "the secondary site has no recovery point, and this host's disks may be inconsistent. Run redoubt group remove %[1]s --force, check or restore the disks, and protect them under another group name"
	}
	err = &redoubt.Error{Op: "become the writer of epoch", Object: w.Epoch.String(), Err: fmt.Errorf("neither site accepts writes: %w", err), Hint: fmt.Sprintf(hint, m.cfg.Name)}
	m.stranded.Store(&err)
	return false
}

// askSoon has a follower ask the secondary now instead of within a second.
func (m follower) askSoon() { m.nudge.Ring() }
