package source

import (
	"fmt"
	"path/filepath"
	"sync"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/base/waitlock"
)

// authority says what this host is in its group, and what it may do now: the group's
// identity, and the role with its epoch and mode. All that changes them goes through it,
// and is durable before it has an effect.
//
// The order of a group's locks: step, those of the tasks, edit, mu, contact.mu.
type authority struct {
	*core
	// step is held over a change of mode, or of what a mode may do: from the look at what
	// is until the disks, the clients and the journal follow it.
	step waitlock.Mutex
	edit sync.Mutex // held over a change of id, which is a file
	mu   sync.Mutex // guards what follows; held for moments only

	standing
	changed chan struct{} // closed and replaced when the mode is to begin again

	identityChanged bell.Bell // wakes the roster
}

func newAuthority(c *core) *authority {
	return &authority{core: c, changed: make(chan struct{}), identityChanged: bell.New()}
}

// Role returns the group's present role.
func (a *authority) Role() Role { return a.snapshot().role }

// snapshot returns all of it, as it is at one moment.
func (a *authority) snapshot() standing {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.standing
}

// during calls fn while neither the identity nor the role changes.
func (a *authority) during(fn func(id identity, r Role)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	fn(a.id, a.role)
}

// currentRole returns the role, and what is closed when its mode is to end.
func (a *authority) currentRole() (Role, <-chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.role, a.changed
}

func (a *authority) identity() identity { return a.snapshot().id }

func (a *authority) uuid() string { return a.identity().UUID }

// changeIdentity makes a change of the identity durable, then known. fn must not
// change lists in place.
func (a *authority) changeIdentity(fn func(id *identity)) error {
	a.edit.Lock()
	defer a.edit.Unlock()
	id := a.identity()
	fn(&id)
	if err := writeIdentity(filepath.Join(a.folder(), identityFile), id); err != nil {
		return err
	}
	a.mu.Lock()
	a.id = id
	a.mu.Unlock()
	a.identityChanged.Ring()
	return nil
}

// identify takes what the group was found to be when it is opened, and stores it if that
// is not what group.json says.
func (a *authority) identify(id identity, changed bool) error {
	a.mu.Lock()
	a.id = id
	a.mu.Unlock()
	if !changed {
		return nil
	}
	return a.changeIdentity(func(*identity) {})
}

// adoptIdentity gives the group back the UUID that it has at the secondary.
func (a *authority) adoptIdentity(uuid string) error {
	if err := a.changeIdentity(func(id *identity) { id.UUID = uuid }); err != nil {
		return err
	}
	a.log.Warn("restored the group's UUID from the secondary site", "uuid", uuid)
	return nil
}

// held returns why the writes are kept here; the zero value: they are shipped.
func (a *authority) held() hold { return a.snapshot().hold }

// stopped returns what stopped the clients for a planned failover, if anything did.
func (a *authority) stopped() (stopped, bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.stop, a.stop.Held && a.role.Mode == ModeWriter && a.stop.Epoch == a.role.Epoch
}

// lastStop is stopped, of an earlier epoch or failover too.
func (a *authority) lastStop() stopped { return a.snapshot().stop }

// mayWrite is the one answer to whether clients may write now: nil, or what they get.
func (a *authority) mayWrite() error {
	if s, ok := a.stopped(); ok {
		return a.stopError(s.Job)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := a.role.fenceError(); err != nil {
		return err
	}
	if a.expired {
		return a.noContact()
	}
	return nil
}

// onlyWriter refuses an operation that only the group's writer does.
func (a *authority) onlyWriter(op, object, hint string) error {
	if a.Role().Mode == ModeWriter {
		return nil
	}
	return &redoubt.Error{Op: op, Object: object, Err: fmt.Errorf("this host is not the group's writer at the moment: %w", redoubt.ErrState), Hint: hint}
}

func (a *authority) stopError(job uint64) error {
	return &redoubt.Error{Op: "write to group", Object: string(a.cfg.Name), Err: fmt.Errorf("writes are stopped for a planned failover (job %d): %w", job, redoubt.ErrReadOnly),
		Hint: "use the disks that the secondary site exports; if the failover is cancelled, this host accepts writes again"}
}

// expire notes whether the lease is over, and returns whether it was. The caller holds step.
func (a *authority) expire(over bool) (was bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	was, a.expired = a.expired, over
	return was
}

// noContact is what clients get while the lease is over.
func (a *authority) noContact() error {
	return &redoubt.Error{Op: "write to group", Object: string(a.cfg.Name), Err: fmt.Errorf("the lease has expired after no contact with the secondary site for %s: %w", a.settings().Lease, redoubt.ErrReadOnly),
		Hint: "writes resume automatically when the secondary site can be reached; to write without it, run redoubt group unprotect --alone " + string(a.cfg.Name) + " on this host, or remove lease from the group's configuration, or set lease=0s with redoubt group set"}
}
