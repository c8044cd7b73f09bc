package agent

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/rounds"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vm/home"
	"github.com/redoubt-dr/redoubt/internal/vm/readdress"
	"github.com/redoubt-dr/redoubt/source"
)

const (
	// The time between two steps of the agent: as a rule, and while it waits for the secondary site.
	slowPoll = 5 * time.Second
	fastPoll = time.Second
	// inventoryAge lets the agent reuse the inventories that the cuts take.
	inventoryAge = slowPoll + time.Second
)

// Agent is the source.Tenant and the capture.Machine of the server's group.
type Agent struct {
	*home.Reporter
	rounds.Machine
	host     *Host
	computer Computer
	id       redoubt.GroupID
	group    source.Premises

	due       bell.Bell
	departure *home.Departure
	inventory atomic.Pointer[inventory]
	addresses atomic.Pointer[readdress.Facts]
	rechecked atomic.Pointer[recheck]
	changes   atomic.Uint64                // counts the changes of the group and the record, which outdate the inventory
	thaw      atomic.Pointer[func() error] // nil unless the file systems are frozen
	defined   server.Description           // what the definition disk has; only cuts use it

	resyncFrom atomic.Uint64 // the site's epoch when the agent first asked for a resynchronisation

	// Only Run uses these.
	described   server.Description // what the site has, as of describedAt
	describedAt time.Time
	fencedAt    time.Time // when the site first reported the present failover
	stoppedFor  uint64    // the planned failover for which the services have stopped, or 0
}

// Tenant is source.Config.Tenant for a server's group.
func (h *Host) Tenant(id redoubt.GroupID, g source.Premises) source.Tenant {
	a := &Agent{Reporter: h.Reporter(id, g), host: h, computer: h.Computer, id: id, group: g, due: bell.New()}
	a.departure = home.NewDeparture(a.due, time.Now())
	a.Machine = rounds.Machine{Disks: a.presentDisks, OpenDisk: h.Computer.OpenDisk, Patience: roundsPatience, Hold: h.Computer.Pause, HoldLimit: a.holdLimit}
	return a
}

// Admit keeps the group closed on a copy or a clone of the server.
func (a *Agent) Admit() error { return a.host.admit() }

// Changed implements source.Tenant.
func (a *Agent) Changed() {
	a.changes.Add(1)
	a.due.Ring()
}

// Run implements source.Tenant.
func (a *Agent) Run(ctx context.Context) {
	a.host.agent.Store(a)
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { a.Report(ctx) })
	wg.Go(func() { a.repeatChecks(ctx) })
	wg.Go(func() { a.refreshAddresses(ctx) })
	for pause := time.Duration(0); a.due.Wait(ctx, time.After(pause)); {
		in, err := a.takeInventory(inventoryAge)
		if err == nil {
			err = a.updateIdentifiers(in)
		}
		if last := a.inventory.Load(); last != nil { // the fence must not depend on a new one
			err = errors.Join(err, a.followSite(ctx, last))
		}
		if err = errors.Join(err, a.followFailover(ctx)); ctx.Err() == nil {
			a.Show(a.describe(in, err))
		}
		if pause = uptime.UntilTick(slowPoll); a.describedAt.IsZero() {
			pause = fastPoll
		}
	}
}

// Probe implements home.Machine.
func (a *Agent) Probe(context.Context) (r home.Readiness) {
	if err := a.obstacle(); err != nil {
		r.Lacks = []string{errtext.WithHint(err)}
		return r
	}
	in := a.inventory.Load()
	for _, err := range []error{a.checkBoot(in), a.checkSectors(in)} {
		if err != nil {
			r.Risks = append(r.Risks, errtext.WithHint(err))
		}
	}
	return r
}

// describe makes the status. in is nil if the inventory has failed, for the reason in problem.
func (a *Agent) describe(in *inventory, problem error) *adminv1.Machine {
	m := &adminv1.Machine{Name: string(a.id), Host: a.host.Config.Name, State: states.VMRunning, Server: true, Critical: problem != nil}
	if a.computer.ServicesStopped() {
		m.State = states.VMStopping
	}
	if in != nil {
		for _, d := range in.Disks {
			m.Disks = append(m.Disks, &adminv1.MachineDisk{Target: d.Device, Disk: d.Name})
		}
		for i, d := range slices.Concat(in.excluded, in.unprotected) {
			m.Disks = append(m.Disks, &adminv1.MachineDisk{Target: d.Device, Missed: i >= len(in.excluded)})
		}
		if err := a.checkComplete(in); err != nil {
			problem, m.Critical, m.Obstacle, m.ObstacleHint = cmp.Or(problem, err), true, err.Error(), redoubt.Hint(err)
		}
		problem = cmp.Or(problem, a.checkBoot(in))
		problem = errors.Join(problem, a.checkSectors(in), a.checkPauses())
		m.BadBlocks = uint32(len(a.Bad.List()))
	}
	if problem != nil {
		m.Problem, m.Hint = redoubt.Clip(strings.ReplaceAll(problem.Error(), "\n", "; "), 1000), redoubt.Hint(problem)
	}
	return m
}
