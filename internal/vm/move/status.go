package move

import (
	"cmp"
	"context"
	"os"
	"slices"
	"time"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// Machine is a domain of this host. Its JSON is what `redoubt vm` prints.
type Machine struct {
	Name      string   `json:"name"`
	Title     string   `json:"title,omitempty"` // of a Proxmox VM, whose Name is its VMID
	State     string   `json:"state"`
	Group     string   `json:"group"`             // empty: none
	Capture   string   `json:"capture,omitempty"` // "snapshot" if the machine keeps its own disks
	Move      string   `json:"move"`              // "protect" or "release" while that is unfinished
	Disks     []Disk   `json:"disks"`
	Originals []string `json:"originals"`
	Problem   string   `json:"problem"`
	Unguarded bool     `json:"unguarded,omitempty"` // it is protected, but libvirt does not keep other domains off its disks

	ProtectedBy string `json:"protected_by,omitempty"` // another host of the cluster, if that has the group
}

// Disk is one that a machine can write to.
type Disk struct {
	Target    string   `json:"target"`
	Source    string   `json:"source"`
	Protected bool     `json:"protected"`
	Excluded  bool     `json:"excluded"`
	Copied    *float64 `json:"copied"` // 0 to 1 while the machine copies it
}

// Machines returns the host's machines, by name.
func (h *Host) Machines(ctx context.Context) (out []Machine, _ error) {
	all, err := h.hypervisor.InspectAll(ctx)
	if err != nil {
		return nil, err
	}
	c, err := h.configFor(ctx, all...)
	if err != nil {
		return nil, err
	}
	for _, d := range all {
		out = append(out, h.describe(ctx, d, c))
	}
	return out, err
}

func (h *Host) describe(ctx context.Context, d *libvirt.Domain, c *adminv1.GetConfigResponse) Machine {
	out := Machine{Name: d.Name, Title: title(d), State: string(d.State), Disks: []Disk{}, Originals: []string{}}
	r, err := readRecord(h.recordPath(d))
	if err != nil {
		out.Problem = err.Error()
	}
	if r.Plan != nil {
		out.Group, out.Move = r.Plan.Group, string(r.Plan.Direction)
	}
	for _, o := range r.Originals {
		if _, err := os.Stat(o.Path); err == nil {
			out.Originals = append(out.Originals, o.Path)
		}
	}
	for _, k := range d.Live.Devices.Disks {
		if !libvirt.Writable(k) {
			continue
		}
		group := h.servedBy(k.Source)
		one := Disk{Target: k.Target.Dev, Source: libvirt.Address(k.Source), Protected: group != "", Excluded: r.Covers(k)}
		if k.Mirror != nil {
			if part, err := h.virt.Copied(ctx, d.Name, one.Target); err == nil { // else it has just ended
				one.Copied = &part
			}
		}
		for _, s := range libvirt.Layers(k) {
			out.Group = cmp.Or(out.Group, h.servedBy(s))
		}
		out.Disks = append(out.Disks, one)
	}
	out.Unguarded = out.Group != "" && (!r.guarded() || !hookInstalled())
	if other := c.Elsewhere[d.Config.UUID]; other != nil { // only that host knows which disks are protected
		out.Group, out.Capture, out.ProtectedBy, out.Disks = other.Group, config.CaptureSnapshot, other.Host, []Disk{}
	} else if g := capturing(c, d); g != nil {
		out.Group, out.Capture = g.Name, config.CaptureSnapshot
		for i := range out.Disks {
			k := &out.Disks[i]
			k.Protected, k.Copied = hasDisk(g.Disks, k.Target), nil
			k.Excluded = !k.Protected && slices.Contains(splitList(g.Settings[config.KeyCaptureExclude].GetValue()), k.Target)
		}
	}
	return out
}

// absence is how long AwaitPoint waits for a secondary that does not answer.
const absence = 10 * time.Second

// AwaitPoint waits until a recovery point has the machine as it is now. Where none is on its
// way, it warns and returns.
func (h *Host) AwaitPoint(ctx context.Context, name string) error {
	d, err := h.find(ctx, name)
	if err != nil || h.adopted {
		return err
	}
	c, err := h.configFor(ctx, d)
	if err != nil {
		return err
	}
	group := h.describe(ctx, d, c).Group
	var defined *adminv1.SetMachineResponse
	underWay := time.Now()
	return until(ctx, func() (bool, error) {
		g, err := h.production(ctx, group)
		if err != nil {
			return false, err
		}
		done, total, joining := g.Copy.GetDoneBytes(), g.Copy.GetTotalBytes(), false
		for _, k := range g.Disks {
			if j := k.Joining; j != nil && !joining {
				done, total, joining = j.DoneBytes, j.TotalBytes, true
			}
		}
		if g.State == states.Protected && !joining && !followsDisks(g) {
			if g.Capture != nil { // each of its points has a definition
				return true, nil
			}
			if defined == nil {
				if defined, err = h.define(ctx, group, name); err != nil {
					return false, err
				}
			}
			if g.Committed.GetLsn() >= defined.Lsn {
				return true, nil
			}
		}
		h.report.Progress("first copy", done, total)
		if why := whyNotShipping(g); why == "" {
			underWay = time.Now()
		} else if time.Since(underWay) > absence {
			h.report.Warn("no recovery point contains the VM's current state yet: " + why + "; run redoubt status " + group + " for details")
			return true, nil
		}
		return false, nil
	})
}

// followsDisks reports whether the daemon is about to add a disk to a group with snapshot capture.
func followsDisks(g *adminv1.Group) bool {
	return g.Capture != nil && g.Machine.GetProblem() == "" && slices.ContainsFunc(g.Machine.GetDisks(), (*adminv1.MachineDisk).GetMissed)
}

// define has the daemon write the machine's definition now: an added disk enters it only when
// it is copied.
func (h *Host) define(ctx context.Context, group, name string) (at *adminv1.SetMachineResponse, _ error) {
	err := h.with(ctx, name, func(v *lockedVM, d *libvirt.Domain) (err error) {
		at, err = ask(ctx, h.daemon.SetMachine, &adminv1.SetMachineRequest{Group: group, Name: name, Excluded: v.Current(d)})
		return err
	})
	return at, err
}

// whyNotShipping says why a group ships nothing, "" if it does.
func whyNotShipping(g *adminv1.Group) string {
	for _, r := range g.Health.GetReasons() {
		if r.Code == health.FirstCopyWaits.Code {
			return r.Text
		}
	}
	switch {
	case !slices.Contains([]string{states.InitialSync, states.Resyncing, states.Protected}, g.State):
		return "the group is in state " + g.State
	case g.Capture.GetProblem() != "":
		return g.Capture.Problem
	case !g.Link.GetConnected():
		return "the secondary site is not responding"
	}
	return ""
}
