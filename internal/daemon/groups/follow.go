package groups

import (
	"context"

	"github.com/google/uuid"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/site/groupspec"
	"github.com/redoubt-dr/redoubt/internal/vm/hostcluster"
)

// preparer is a tenant that has work to do before a group from another host starts to replicate.
type preparer interface{ Prepare(context.Context) }

// Captured implements hostcluster.Groups.
func (r *Registry) Captured() (out []hostcluster.Captured) {
	for name, spec := range *r.site.specs.Load() {
		id, err := uuid.Parse(spec.Settings[config.KeyCaptureVM])
		if err != nil {
			continue
		}
		c := hostcluster.Captured{Group: redoubt.GroupID(name), VM: id, Spec: groupspec.Spec{Labels: spec.Labels, Settings: spec.Settings}}
		if g, err := r.served(name); err == nil {
			c.GroupUUID = g.Status().UUID
			c.CaptureProgress, c.Sending = g.CaptureProgress()
		}
		out = append(out, c)
	}
	return out
}

// UnopenedVMs returns the captured VMs of the groups that could not be opened.
func (r *Registry) UnopenedVMs() map[redoubt.GroupID]uuid.UUID {
	vms := map[redoubt.GroupID]uuid.UUID{}
	for _, f := range r.host.Failures() {
		vm, _ := r.CapturedVM(string(f.ID))
		if id, err := uuid.Parse(vm); err == nil {
			vms[f.ID] = id
		}
	}
	return vms
}

// Continue implements hostcluster.Groups. The previous host's settings pass the same checks as
// those of a host that is replaced, so one host cannot make another run a script.
func (r *Registry) Continue(ctx context.Context, e hostcluster.Entry) error {
	s := Spec{Name: string(e.Group), Settings: map[string]string{config.KeyCaptureMode: config.CaptureSnapshot, config.KeyCaptureVM: e.VM.String()}}
	if exclude, ok := e.Spec.Settings[config.KeyCaptureExclude]; ok {
		s.Settings[config.KeyCaptureExclude] = exclude
	}
	for _, d := range e.Disks {
		s.Disks = append(s.Disks, Disk{Name: d.Name, CapturedSize: config.Size(d.Size)})
	}
	s.Disks = r.withDefinition(s)
	r.arrivals.Store(e.Group, []byte(e.CaptureProgress))
	how := Adoption{Required: true}
	rec, notes := r.restore(record{Spec: s}, &groupspec.Waiting{Reported: true, Spec: e.Spec}, how)
	if kept, ok := (*r.site.specs.Load())[s.Name]; ok && kept.Settings[config.KeyCaptureVM] == e.VM.String() {
		return r.updateKept(kept, rec)
	}
	if _, err := r.Create(ctx, how, rec.Spec); err != nil {
		return err
	}
	for _, note := range notes {
		r.at.Logger.Warn(note, "group", s.Name)
	}
	return nil
}

// captureProgress implements source.Config.CaptureProgress. A group that is created again must not get the value too.
func (r *Registry) captureProgress(id redoubt.GroupID) []byte {
	value, _ := r.arrivals.LoadAndDelete(id)
	text, _ := value.([]byte)
	return text
}

// updateKept gives a group that GiveUp has kept the labels and settings that it had on its last
// host. Settings that do not follow a VM, such as scripts, stay as they are.
func (r *Registry) updateKept(kept groupspec.Spec, arrived record) error {
	c := Change{Spec: Spec{Name: arrived.Name, Labels: arrived.Labels, Settings: arrived.Settings}}
	both, _ := r.restore(arrived, &groupspec.Waiting{Spec: kept}, Adoption{})
	for key := range kept.Settings {
		_, follows := both.Settings[key]
		if _, still := arrived.Settings[key]; !still && (follows || key == config.KeyCaptureExclude) {
			c.Unset = append(c.Unset, key)
		}
	}
	for key := range kept.Labels {
		if _, still := arrived.Labels[key]; !still {
			c.Unlabel = append(c.Unlabel, key)
		}
	}
	_, err := r.Change(c)
	return err
}

// GiveUp implements hostcluster.Groups. The journal has nothing that the VM's own disks lack.
func (r *Registry) GiveUp(ctx context.Context, e hostcluster.Entry) (deleted bool, err error) {
	g, err := r.served(string(e.Group))
	if err != nil {
		return false, err
	}
	if branches, err := g.Branches(); err != nil || len(branches) > 0 {
		return false, err
	}
	_, _, err = r.Delete(ctx, string(e.Group), "the VM's move to "+e.Owner, true)
	return err == nil, err
}
