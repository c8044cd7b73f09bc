package hostcluster

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

const (
	pollEvery    = 2 * time.Second
	claimTimeout = 15 * time.Second
	// troubleGrace is how long rounds must fail before health shows it.
	troubleGrace = 10 * time.Second
)

// Groups is the host's list of groups.
type Groups interface {
	// Captured returns the groups that capture a VM. GroupUUID is empty if a group is not open.
	Captured() []Captured
	// Continue creates a group that has moved to this host, or updates the one that GiveUp has kept.
	Continue(context.Context, Entry) error
	// GiveUp deletes a group that has moved away. It keeps a group that has branches.
	GiveUp(context.Context, Entry) (deleted bool, err error)
}

// Hypervisor is what a Member needs of a hypervisor.Hypervisor.
type Hypervisor interface {
	Runs(context.Context) (map[uuid.UUID]int32, error)
	Find(context.Context, uuid.UUID) (*libvirt.Domain, error)
	DropSave(ctx context.Context, name string) error
	Destroy(ctx context.Context, name string) error
}

// Member is a host's side of the protocol.
type Member struct {
	Name       string
	Hosts      []string // libvirt.cluster
	Call       rpc.CallFunc
	Groups     Groups
	Hypervisor Hypervisor
	// Gate stores, by UUID, why each VM of the cluster must not start here, or "" if it may.
	Gate   func(context.Context, map[string]string) error
	Logger *slog.Logger

	// The following are nil with libvirt.
	FindHosts func() ([]string, error) // replaces Hosts, and is called in each round
	// Enforce is called in each round for the VMs that have failed over, and with atHome for the other
	// VMs on this host.
	Enforce func(ctx context.Context, uuid string, atHome bool) error

	found   atomic.Pointer[[]string] // by FindHosts
	known   atomic.Pointer[listing]
	gated   map[string]string   // what Gate was last given
	claimed map[claim]time.Time // when the site first listed each open claim of this host
	trouble atomic.Pointer[[]error]
}

// Run takes part in the cluster until ctx is done. On a host without a cluster it only undoes what
// an earlier configuration has left.
func (m *Member) Run(ctx context.Context) {
	for m.findHosts() != nil { // the groups and redoubt doctor report a hypervisor that does not answer
		if uptime.Sleep(ctx, pollEvery) != nil {
			return
		}
	}
	if len(m.hosts()) == 0 {
		if err := m.Gate(ctx, nil); err != nil {
			m.Logger.Error("cannot allow the VMs of this host's former cluster to start", "err", err)
		}
		if len(m.Groups.Captured()) == 0 {
			return
		}
	}
	for fine := time.Now(); ctx.Err() == nil; _ = uptime.Sleep(ctx, pollEvery) {
		errs := m.round(ctx)
		switch {
		case len(errs) == 0:
			fine = time.Now()
			if m.trouble.Store(nil); len(m.hosts()) == 0 {
				return
			}
		case time.Since(fine) >= troubleGrace && len(m.hosts()) > 0:
			if m.trouble.Swap(&errs) == nil {
				m.Logger.Warn("protection may not follow VMs between the hosts of the cluster", "err", errors.Join(errs...), "hint", redoubt.Hint(errs[0]))
			}
		}
	}
}

func (m *Member) hosts() []string { return *cmp.Or(m.found.Load(), &m.Hosts) }

func (m *Member) findHosts() error {
	if m.FindHosts == nil {
		return nil
	}
	hosts, err := m.FindHosts()
	if err == nil {
		m.found.Store(&hosts)
	}
	return err
}

// Trouble returns why protection may not follow some VMs. It is safe for concurrent use.
func (m *Member) Trouble() []error {
	if errs := m.trouble.Load(); errs != nil {
		return *errs
	}
	return nil
}

// Owner returns the other host that protects a VM, and its group, or empty strings. It is safe for
// concurrent use.
func (m *Member) Owner(vm string) (host string, group redoubt.GroupID) {
	own := func(e Entry) bool { return e.VM.String() == vm && e.Owner == m.Name && !e.Unprotected }
	if slices.ContainsFunc(m.listed().Entries, own) { // the VM has two groups; commands act on this host's
		return "", ""
	}
	for _, e := range m.listed().Entries {
		if e.VM.String() == vm && e.Owner != m.Name && m.inCluster(e) {
			return e.Owner, e.Group
		}
	}
	return "", ""
}

// inCluster reports whether a host of this host's cluster protects the VM of e.
func (m *Member) inCluster(e Entry) bool {
	own := e.Owner == m.Name && len(m.hosts()) > 0
	return !e.Unprotected && (own || slices.Contains(m.hosts(), e.Owner))
}

func (m *Member) listed() *listing { return cmp.Or(m.known.Load(), &listing{}) }

func (m *Member) round(ctx context.Context) (errs []error) {
	note := func(op string, id redoubt.GroupID, err error) {
		if err != nil {
			errs = append(errs, &redoubt.Error{Op: op, Object: string(id), Err: err, Hint: redoubt.Hint(err)})
		}
	}
	if note("list the hosts of this host's cluster", "", m.findHosts()); errs != nil {
		return errs
	}
	if note("ask the secondary site for the VMs of this host's cluster", "", m.fetch(ctx)); errs != nil {
		return errs
	}
	note("keep failed-over VMs from starting", "", m.updateGate(ctx))
	runs, err := m.Hypervisor.Runs(ctx) // after the listing, which has the claims that it answers
	if err != nil {
		return append(errs, err)
	}
	note("keep failed-over VMs from starting", "", m.enforce(ctx, runs))
	local := map[redoubt.GroupID]Captured{}
	for _, c := range m.Groups.Captured() {
		local[c.Group] = c
	}
	unlisted, claimed := maps.Clone(local), m.claimed
	m.claimed = map[claim]time.Time{}
	for _, e := range m.listed().Entries {
		delete(unlisted, e.Group)
		c, here := local[e.Group]
		switch {
		case e.Owner != m.Name:
			note("delete this host's journal of group", e.Group, m.giveUp(ctx, e, here && c.VM == e.VM))
			if slices.Contains(m.hosts(), e.Owner) {
				note("follow the VM of group", e.Group, m.watch(ctx, e, runs[e.VM], local, claimed))
			}
		case here && c.GroupUUID == e.GroupUUID:
			note("report the VM of group", e.Group, m.report(ctx, c, e))
		case !here && e.Arriving && m.inCluster(e):
			note("take over group", e.Group, m.Groups.Continue(ctx, e))
		}
	}
	for _, c := range unlisted {
		if len(m.hosts()) > 0 && c.GroupUUID != "" {
			note("report the VM of group", c.Group, m.report(ctx, c, Entry{}))
		}
	}
	return errs
}

func (m *Member) fetch(ctx context.Context) error {
	var next listing
	err := m.Call(ctx, methodList, m.listed().Tag, &next)
	if err == nil && next.Tag != m.listed().Tag {
		m.known.Store(&next)
	}
	return err
}

// updateGate blocks the failed-over VMs of the other hosts. On its owner, the group blocks a VM.
func (m *Member) updateGate(ctx context.Context) error {
	reasons := map[string]string{}
	for _, e := range m.listed().Entries {
		switch id := e.VM.String(); {
		case !m.inCluster(e), reasons[id] != "":
		case (e.FailedOver || e.FailingOver) && e.Owner != m.Name:
			reasons[id] = fmt.Sprintf("the VM has failed over to the secondary site, or is failing over. Bring it back to host %s with redoubt failback %s", e.Owner, e.Group)
		default:
			reasons[id] = ""
		}
	}
	if m.gated != nil && maps.Equal(reasons, m.gated) {
		return nil
	}
	m.gated = nil
	err := m.Gate(ctx, reasons)
	if err == nil {
		m.gated = reasons
	}
	return err
}

// enforce calls Enforce. A fence that all hosts share can be set late by one of them, or undone by
// hand, and a VM can arrive on this host without it.
func (m *Member) enforce(ctx context.Context, runs map[uuid.UUID]int32) (err error) {
	if m.Enforce == nil {
		return nil
	}
	away := map[uuid.UUID]bool{}
	for _, e := range m.listed().Entries {
		away[e.VM] = away[e.VM] || !e.Unprotected && (e.FailedOver || e.FailingOver)
	}
	for id, isAway := range away {
		if isAway || runs[id] != 0 {
			err = errors.Join(err, m.Enforce(ctx, id.String(), !isAway))
		}
	}
	return err
}

// report brings the site's entry for a group of this host up to date, and answers its claims.
func (m *Member) report(ctx context.Context, c Captured, e Entry) error {
	d, err := find(ctx, m.Hypervisor, c.VM)
	if err != nil {
		return err
	}
	r := Report{Captured: c, Hosts: m.hosts(), Presence: presenceOf(d), Storage: e.Storage, Clones: e.Clones}
	if d != nil && !d.Migrated { // the definition that a migration leaves behind may be out of date
		r.Storage = storageOf(d, false)
	}
	if c.Sending && r.Presence != Running {
		r.Presence = Moving // a claim waits for the last cut, which saves the next owner a comparison
	}
	if r.Presence == Running || r.Presence == Moving || len(r.CaptureProgress) > maxRecord*5/8 {
		r.CaptureProgress = nil
	}
	if r.Presence == Running && !e.Arriving {
		r.Clones = e.Claims
	}
	before, _ := json.Marshal(e.Report) // plain structs always encode
	if now, _ := json.Marshal(r); bytes.Equal(now, before) && !e.Arriving {
		return nil
	}
	return m.Call(ctx, methodReport, r, new(any))
}

func (m *Member) giveUp(ctx context.Context, e Entry, here bool) error {
	if here {
		if deleted, err := m.Groups.GiveUp(ctx, e); !deleted {
			return err
		}
	}
	if !e.Former {
		return nil
	}
	return m.Call(ctx, methodLeave, e.Group, new(any))
}

// find returns nil if the host has no such VM.
func find(ctx context.Context, h Hypervisor, id uuid.UUID) (*libvirt.Domain, error) {
	d, err := h.Find(ctx, id)
	if errors.Is(err, redoubt.ErrNotFound) {
		return nil, nil
	}
	return d, err
}
