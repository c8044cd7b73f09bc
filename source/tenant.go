package source

import (
	"cmp"
	"context"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/blockdev"
	"github.com/redoubt-dr/redoubt/source/freeze"
)

// Tenant looks after what runs on a group's disks and moves with them: a virtual machine.
// Changed, Leave and Stay do not wait for it.
type Tenant interface {
	freeze.Guest
	// Run lasts as long as the group runs.
	Run(ctx context.Context)
	// Changed says that the group is served, or has another mode or one more disk.
	Changed()
	// Leave is asked again and again by a planned failover, which stops the writers once the
	// tenant is gone. An error calls the failover off.
	Leave(job uint64) (gone bool, err error)
	// Stay says that no planned failover is under way.
	Stay()
}

// admitter is a Tenant that can keep its group from being opened.
type admitter interface{ Admit() error }

// noTenant is that of a host without Config.Tenant.
type noTenant struct{ freeze.Guest }

func (noTenant) Answers() bool              { return false }
func (noTenant) Run(context.Context)        {}
func (noTenant) Changed()                   {}
func (noTenant) Leave(uint64) (bool, error) { return true, nil }
func (noTenant) Stay()                      {}

func (c *core) tenant() Tenant { return cmp.Or[Tenant](c.lodger, noTenant{}) }

// Tenant returns what Config.Tenant has made for the group.
func (g *Group) Tenant() Tenant { return g.tenant() }

// Premises is a group as its Tenant may use it, from the first Changed on.
type Premises struct{ *Group }

const tenantKey = "tenant"

// Volume returns a disk.
func (p Premises) Volume(name string) (*blockdev.Volume, bool) { return p.disks.Volume(name) }

// MayWrite returns nil if a client that connects now can write, and else why not.
func (p Premises) MayWrite() error {
	return cmp.Or(p.authority.mayWrite(), p.disks.ReadOnly(), p.disks.Err())
}

// Stopped reports whether a planned failover has stopped the group's writes.
func (p Premises) Stopped() bool {
	_, stopped := p.authority.stopped()
	return stopped
}

// Members returns the disks that recovery points have: not those that are being added.
func (p Premises) Members() []redoubt.Disk { return p.authority.identity().members() }

// CaptureHold returns the GroupConfig.CaptureHold that is in force.
func (p Premises) CaptureHold() time.Duration { return p.settings().CaptureHold }

// InUse reports whether any disk has a client.
func (p Premises) InUse() bool { return p.exports.inUse() }

// Keep makes up to 64 KiB durable, for as long as the group has its journal.
func (p Premises) Keep(state []byte) error { return p.journal.PutState(tenantKey, state) }

// Kept returns what Keep was given last, or nothing.
func (p Premises) Kept() ([]byte, error) {
	state, _, err := p.journal.State(tenantKey)
	return state, err
}
