package home

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"reflect"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
	"github.com/redoubt-dr/redoubt/source"
)

// maxReadiness limits each list of a Readiness, so that it fits into a report.
const maxReadiness = 6

// Readiness says what would keep a machine from starting at home after a failback.
type Readiness struct {
	Lacks []string `json:"lacks,omitzero"` // the start would fail
	Risks []string `json:"risks,omitzero"` // it may fail, or needs the operator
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
	switch {
	case k.group.Role().Mode == source.ModeWriter:
	case d != nil:
		r = readiness(d, k.socket, func(name string) (string, error) { return k.libvirt.NetworkProblem(ctx, name) })
	case problem != nil:
		addLine(&r.Risks, "%v", problem)
	}
	if before := k.readiness.Swap(&r); before == nil || !reflect.DeepEqual(*before, r) {
		k.news.Ring()
	}
}

func readiness(d *libvirt.Domain, socket string, networkProblem func(name string) (string, error)) (r Readiness) {
	for _, nic := range d.Config.Devices.Interfaces {
		switch s := nic.Source; {
		case s == nil:
		case s.Network != nil:
			if problem, err := networkProblem(s.Network.Network); err != nil {
				addLine(&r.Risks, "%v", err)
			} else if problem != "" {
				addLine(&r.Lacks, "%s", problem)
			}
		case s.Bridge != nil:
			// This is only a risk: the daemon may be in another network namespace, and libvirt's hooks may create it.
			if _, err := net.InterfaceByName(s.Bridge.Bridge); err != nil {
				addLine(&r.Risks, "the network bridge %s was not found", s.Bridge.Bridge)
			}
		}
	}
	for _, disk := range d.Config.Devices.Disks {
		switch s := disk.Source; {
		case libvirt.IsOverlay(disk, socket):
			addLine(&r.Risks, "disk %s is a snapshot overlay, so the VM will not be started until you pass the output of redoubt vm definition to virsh define", disk.Target.Dev)
		case s == nil, s.StartupPolicy == "optional", s.File == nil && s.Block == nil, libvirt.Address(s) == "":
		default:
			// This is only a risk, because the daemon's unit hides some folders from it.
			if _, err := os.Stat(libvirt.Address(s)); errors.Is(err, fs.ErrNotExist) {
				addLine(&r.Risks, "the file %s of the VM's drive %s was not found", libvirt.Address(s), disk.Target.Dev)
			}
		}
	}
	return r
}

// ReportedReadiness returns the Readiness that the source of g last reported, fit for a terminal.
// It is empty if the source is too old to report one.
func ReportedReadiness(c *catalog.Catalog, g catalog.Group) (out Readiness) {
	r, _ := reports.Get(c, string(g.ID)) // the site's health reports a document that cannot be read
	if r == nil || r.UUID != g.UUID || r.Readiness == nil {
		return out
	}
	for _, line := range r.Readiness.Lacks {
		addLine(&out.Lacks, "%s", plain(line))
	}
	for _, line := range r.Readiness.Risks {
		addLine(&out.Risks, "%s", plain(line))
	}
	return out
}
