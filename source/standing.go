package source

import (
	"github.com/redoubt-dr/redoubt"
)

// standing is what an authority knows.
type standing struct {
	id      identity // its lists are replaced as a whole
	role    Role
	hold    hold    // the writes stay here
	stop    stopped // of a planned failover
	expired bool    // the lease is over: no write until there is contact
}

// load reads what the journal has of it.
func (a *authority) load() (err error) {
	if err := a.openRole(); err != nil {
		return err
	}
	if a.stop, _, err = loadState[stopped](a.core, stopKey); err != nil {
		return err
	}
	a.hold, _, err = loadState[hold](a.core, holdKey)
	return err
}

// openRole reads the role from the journal. In a new one, which group.json has not
// noted yet, what that knows of a fence counts.
func (a *authority) openRole() (err error) {
	var stored bool
	if a.role, stored, err = loadState[Role](a.core, roleKey); err != nil {
		return err
	} else if stored {
		return a.role.Lineage.Validate()
	}
	e := a.journal.Epoch()
	a.role = Role{Mode: ModeWriter, Epoch: e, Lineage: redoubt.Lineage{{Epoch: e}}}
	id := a.identity()
	why := id.Barred
	if id.Journal.ID == a.journal.ID() || why == nil || a.cfg.Server { // a server's tenant keeps its fence
		return nil
	}
	if a.role, err = a.role.after(evFenced, cause{lineage: why.By, reason: why.Reason}); err != nil {
		return err
	}
	a.role.Unrelated = true
	a.log.Warn("the journal was lost while the group was read-only on this host; staying read-only", "why", why.Reason, "epoch", why.By.Current())
	return a.putState(roleKey, a.role)
}

// setRole makes r durable, then effective. The caller holds step.
func (a *authority) setRole(r Role) error {
	if err := a.saveRole(r); err != nil {
		return err
	}
	a.publish(r)
	return nil
}

// publish makes r effective: the mode that runs ends and r's begins. The caller
// holds step.
func (a *authority) publish(r Role) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.role = r
	close(a.changed)
	a.changed = make(chan struct{})
}

// amend makes r durable, and known, for the mode that runs. The caller holds step.
func (a *authority) amend(r Role) error {
	if err := a.saveRole(r); err != nil {
		return err
	}
	a.mu.Lock()
	a.role = r
	a.mu.Unlock()
	return nil
}

// noteWhole records from which LSN on a replica's disks are whole. It does not take step,
// whose holder may wait for the stream that says so. ok is false if the role is another.
func (a *authority) noteWhole(e redoubt.Epoch, at redoubt.LSN) (ok bool, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	r := a.role
	if r.Mode != ModeReplica || r.Epoch != e {
		return false, nil
	}
	r.WholeAt = at
	if err := a.putState(roleKey, r); err != nil { // the mode stays, and mu is held
		return false, err
	}
	a.role = r
	return true, nil
}

// trustDisks notes that the disks were found equal to the secondary's, or that the
// journal has begun again, as that of a copy. The caller holds step.
func (a *authority) trustDisks() error {
	r := a.Role()
	if !r.Replaced && !r.Unrelated {
		return nil
	}
	r.Replaced, r.Unrelated = false, false
	return a.amend(r)
}

// setHold makes h durable, then effective: the mode that runs begins again. The
// caller holds step.
func (a *authority) setHold(h hold) error {
	err := a.keepHold(h)
	if err == nil {
		a.publish(a.Role())
	}
	return err
}

// keepHold makes h durable, for the mode that begins next. The caller holds step.
func (a *authority) keepHold(h hold) error {
	var err error
	if h.none() {
		err = a.journal.PutState(holdKey, nil)
	} else {
		err = a.putState(holdKey, h)
	}
	if err != nil {
		return err
	}
	if h.State == stateUnprotected {
		if err := a.untie(); err != nil {
			return err
		}
	}
	a.mu.Lock()
	a.hold = h
	a.mu.Unlock()
	return nil
}

// endHold forgets the hold, when this side stops to be the writer. The caller
// holds step.
func (a *authority) endHold() error {
	if a.secondary() == nil {
		if err := a.tie(); err != nil {
			return err
		}
	}
	if err := a.journal.PutState(holdKey, nil); err != nil {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.hold = hold{}
	return nil
}

// keepStop makes s durable, then visible.
func (a *authority) keepStop(s stopped) error {
	if err := a.saveBar(a.Role(), s, stopKey, s); err != nil {
		return err
	}
	a.mu.Lock()
	a.stop = s
	a.mu.Unlock()
	return nil
}

// saveRole makes r durable. group.json hears first of a role that does not write,
// and last of one that does.
func (a *authority) saveRole(r Role) error {
	if r.Mode == ModeWriter && a.Role().Mode != ModeWriter {
		a.expireWaiver()
	}
	return a.saveBar(r, a.lastStop(), roleKey, r)
}

// saveBar makes a role or a stop, v, durable under key, and the bar that follows from them.
func (a *authority) saveBar(r Role, s stopped, key string, v any) error {
	why := whyBarred(r, s)
	if why != nil {
		a.noteBar(why)
	}
	if err := a.putState(key, v); err != nil {
		return err
	}
	if why == nil {
		a.noteBar(nil)
	}
	return nil
}

// barred is why this host's disks take no writes, for when the journal, which
// knows more, is lost: a group that begins a new one takes none either.
type barred struct {
	By     redoubt.Lineage `json:"by"`
	Reason string          `json:"reason,omitempty"`
}

// same reports whether b and other have the same reason and epoch. Either may be nil.
func (b *barred) same(other *barred) bool {
	if b == nil || other == nil {
		return b == other
	}
	return b.Reason == other.Reason && b.By.Current() == other.By.Current()
}

// whyBarred returns nil if clients may write.
func whyBarred(r Role, s stopped) *barred {
	switch {
	case r.Mode == ModeFenced:
		return &barred{By: r.FencedBy, Reason: r.Reason}
	case r.Mode == ModeReplica:
		return &barred{By: r.Lineage, Reason: "reverse replication had begun"}
	case s.Held && s.Epoch == r.Epoch:
		return &barred{By: r.Lineage, Reason: "writes to the disks were stopped for a planned failover"}
	}
	return nil
}

// noteBar keeps why in group.json. A failure does not hold up a fence: the journal
// has it, and the next start notes it again.
func (a *authority) noteBar(why *barred) {
	if why.same(a.identity().Barred) {
		return
	}
	if err := a.changeIdentity(func(id *identity) { id.Barred = why }); err != nil {
		a.log.Error("cannot record in group.json whether the disks accept writes", "err", err, "hint", "only the journal now records whether the disks must stay read-only; if the journal is lost before redoubtd next starts, keep clients from writing to the disks")
	}
}
