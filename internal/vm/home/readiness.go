package home

import (
	"cmp"
	"context"
	"fmt"
	"reflect"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/vm"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/internal/vm/storage"
)

// maxReadiness limits each list of a Readiness, so that it fits into a report.
const maxReadiness = 6

// Readiness says what would keep a machine from starting at home after a failback. Probe also uses it
// for a planned failover.
type Readiness struct {
	Lacks []string `json:"lacks,omitzero"` // the start would fail
	Risks []string `json:"risks,omitzero"` // it may fail, or needs the operator
	// FullRead says why a planned failover would read whole disks while the VM is down. It is empty
	// if only the last changes would be read.
	FullRead string `json:"-"`
}

func addLine(list *[]string, format string, v ...any) {
	if len(*list) < maxReadiness {
		*list = append(*list, redoubt.Clip(fmt.Sprintf(format, v...), 300))
	}
}

// noteReadiness reports the machine's Readiness while the other site has production. d is nil if
// the round could not inspect the domain, for the reason in problem.
func (k *Reconciler) noteReadiness(ctx context.Context, d *libvirt.Domain, problem error) {
	var r Readiness
	if !k.isWriter() {
		r = k.probeStart(ctx, d, problem)
	}
	if before := k.readiness.Swap(&r); before == nil || !reflect.DeepEqual(*before, r) {
		k.news.Ring()
	}
}

// Probe tries what the VM's next move needs on this host: a planned failover if the host has
// production, and a failback otherwise.
func (k *Reconciler) Probe(ctx context.Context) (r Readiness) {
	writer := k.isWriter()
	if !k.isMachine() || writer && !k.group.Captured() {
		return r
	}
	var d *libvirt.Domain
	err := k.unnamed()
	if known := k.records.now(); known.Name != "" {
		d, err = k.virt.Find(ctx, known.UUID)
	}
	switch {
	case !writer:
		return k.probeStart(ctx, d, err)
	case err != nil:
		addLine(&r.Lacks, "%v", err)
		return r
	}
	r = k.probeDisks(ctx, d)
	r.FullRead = k.fullReadCause(ctx, d)
	return r
}

// probeDisks opens the disks of a VM with snapshot capture as they will be opened once it is off.
func (k *Reconciler) probeDisks(ctx context.Context, d *libvirt.Domain) (r Readiness) {
	files := storage.NewHost(k.virt, k.host.Config.RunDir)
	for _, disk := range d.Config.Devices.Disks {
		if _, ours := k.nameOf(disk); !ours || disk.Source == nil {
			continue
		}
		if failover, failback := files.CheckFailover(ctx, disk); failover != nil {
			addLine(&r.Lacks, "%s", errtext.WithHint(failover))
		} else if failback != nil {
			addLine(&r.Risks, "%s", errtext.WithHint(failback))
		}
	}
	return r
}

// ReportedReadiness returns the Readiness that the source of g last reported, fit for a terminal.
// It is empty if the source is too old to report one.
func ReportedReadiness(c *catalog.Catalog, g catalog.Group) Readiness {
	return cmp.Or(lastReport(c, g).Readiness, &Readiness{}).Printable()
}

// Printable returns what a host has reported, fit for a terminal.
func (r Readiness) Printable() (out Readiness) {
	for _, line := range r.Lacks {
		addLine(&out.Lacks, "%s", vm.Printable(line))
	}
	for _, line := range r.Risks {
		addLine(&out.Risks, "%s", vm.Printable(line))
	}
	return out
}
