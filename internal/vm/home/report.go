package home

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/bell"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/base/rpc"
	"github.com/redoubt-dr/redoubt/internal/site/document"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/source"
)

const (
	reportMethod = "machine.home"
	maxReport    = 16 << 10 // bytes
)

// reports are named after their groups.
var reports = document.Plain[report]("machine-home")

// report is what the secondary site knows of a machine at home.
type report struct {
	Group   redoubt.GroupID  `json:"group"`
	UUID    string           `json:"uuid"` // of the group
	Machine *adminv1.Machine `json:"machine"`

	Readiness *Readiness       `json:"readiness,omitempty"`
	Capture   *adminv1.Capture `json:"capture,omitempty"`
}

// Machine is a source.Tenant that is a VM or a server. It embeds a Reporter.
type Machine interface {
	Status() *adminv1.Machine
	Probe(context.Context) Readiness
	openedAt() time.Time
	newestAtSite() time.Time
}

// Reporter keeps the status of a group's machine, and sends it to the secondary site.
type Reporter struct {
	host  *Host
	id    redoubt.GroupID
	group source.Premises
	log   *slog.Logger

	news      bell.Bell
	opened    atomic.Pointer[time.Time] // when the group was opened, or last seen without production
	newest    atomic.Int64              // see NoteNewestPoint
	status    atomic.Pointer[adminv1.Machine]
	readiness atomic.Pointer[Readiness]
	cuts      atomic.Pointer[adminv1.Capture]
}

// Reporter returns the Reporter of a group that is about to be opened. It uses h's Call, Logger and Now.
func (h *Host) Reporter(id redoubt.GroupID, g source.Premises) *Reporter {
	k := &Reporter{host: h, id: id, group: g, log: h.Logger.With("group", string(id)), news: bell.New()}
	k.opened.Store(new(h.Now()))
	return k
}

func (k *Reporter) openedAt() time.Time { return *k.opened.Load() }

// Status returns what Show was last given.
func (k *Reporter) Status() *adminv1.Machine { return proto.CloneOf(k.status.Load()) }

// Show sets the status, and notes how the cuts are going.
func (k *Reporter) Show(m *adminv1.Machine) {
	k.noteCapture()
	before := k.status.Swap(m)
	if proto.Equal(before, m) {
		return
	}
	k.news.Ring()
	if p := m.GetProblem(); p != "" && p != before.GetProblem() && m.GetState() != states.VMMoving {
		k.log.Warn("the protected machine has a problem", "problem", p, "hint", m.GetHint())
	}
}

// Report tells the secondary of each change of the status, until ctx ends.
func (k *Reporter) Report(ctx context.Context) {
	for again := (<-chan time.Time)(nil); ; {
		select {
		case <-ctx.Done():
			return
		case <-k.news:
		case <-again:
		}
		again = time.After(refreshEvery)
		if k.group.Role().Moved { // the site listens to the VM's present host
			continue
		}
		// That the site is away is told by the group's link.
		if k.host.Call(ctx, reportMethod, report{k.id, k.group.Status().UUID, k.status.Load(), k.readiness.Load(), k.cuts.Load()}, new(any)) != nil {
			again = time.After(roundEvery)
		}
	}
}

// ServeReports has a master target keep what hosts say of their own machines.
func ServeReports(hosts *rpc.Server, node *cluster.Node) {
	rpc.HandleJSON(hosts, reportMethod, func(ctx context.Context, peer pki.Identity, r report) (any, error) {
		return nil, node.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) { return r.file(c, peer) })
	})
}

// file returns the documents that a report changes. Those of forgotten groups go with it.
func (r report) file(c *catalog.Catalog, from pki.Identity) ([]catalog.Document, error) {
	if !isHostOf(c, from, r.Group, r.UUID) || from.Role != pki.RoleSource && from.Role != pki.RoleTarget {
		return nil, fmt.Errorf("%s is not the host of the requested group: %w", from, redoubt.ErrDenied)
	}
	body, err := reports.Encode(&r)
	if err != nil || len(body) > maxReport {
		return nil, fmt.Errorf("the VM status report is larger than %d bytes: %w", maxReport, redoubt.ErrInvalid)
	}
	docs, err := reports.Put(c, string(r.Group), &r)
	if len(docs) == 0 {
		return nil, err
	}
	return append(docs, reports.Orphans(c)...), nil
}

// isHostOf reports whether a peer has the name of the host of the group with this ID and UUID.
func isHostOf(c *catalog.Catalog, peer pki.Identity, id redoubt.GroupID, uuid string) bool {
	g, ok := c.Group(id)
	return ok && g.UUID == uuid && g.Source == peer.Name
}

// lastReport returns the last report on g, which is empty if there is none.
func lastReport(c *catalog.Catalog, g catalog.Group) report {
	if r, _ := reports.Value(c, string(g.ID)); r.UUID == g.UUID { // the site's health reports a document that cannot be read
		return r
	}
	return report{}
}

// Reported returns what the source of g said last of its machine, fit for a terminal; nil if
// there is none.
func Reported(c *catalog.Catalog, g *adminv1.Group) *adminv1.Machine {
	r, err := reports.Get(c, g.GetId())
	if err != nil {
		return &adminv1.Machine{State: states.VMUnknown, Host: g.GetSource(), Problem: vm.Printable(err.Error()), Hint: redoubt.Hint(err)}
	}
	if r == nil || r.UUID != g.GetUuid() || r.Machine == nil {
		return nil
	}
	m := r.Machine
	out := &adminv1.Machine{Name: vm.Printable(m.Name), State: vm.Printable(m.State), Host: g.GetSource(), Problem: vm.Printable(m.Problem), Hint: vm.Printable(m.Hint), Critical: m.Critical, Agent: m.Agent, Server: m.Server, Hypervisor: vm.Printable(m.Hypervisor)}
	for _, d := range m.Disks {
		out.Disks = append(out.Disks, &adminv1.MachineDisk{Target: vm.Printable(d.GetTarget()), Disk: vm.Printable(d.GetDisk())})
	}
	switch l := g.GetLink(); {
	case g.GetWriter() != catalog.SourceWriter(g.GetSource()), g.GetState() == catalog.StateUnprotected.String():
		return &adminv1.Machine{Name: out.Name, State: states.VMUnknown, Server: m.Server, Hypervisor: out.Hypervisor}
	case l != nil && !l.Connected:
		out.State, out.Agent = states.VMUnknown, false
	}
	return out
}
