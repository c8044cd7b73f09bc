package move

import (
	"context"
	"errors"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// maxNames is how many names are tried for a group.
const maxNames = 100

// group returns the status of a group of this host, nil if there is none.
func (h *Host) group(ctx context.Context, name string) (*adminv1.Group, error) {
	st, err := ask(ctx, h.daemon.GetStatus, &adminv1.GetStatusRequest{})
	for _, g := range st.GetGroups() {
		if g.Id == name && g.Role == states.RoleSource {
			return g, nil
		}
	}
	return nil, err
}

// production is group for one whose disks must be served here, and be the newest.
func (h *Host) production(ctx context.Context, name string) (*adminv1.Group, error) {
	g, err := h.group(ctx, name)
	switch {
	case err != nil:
		return nil, err
	case g == nil:
		return nil, &redoubt.Error{Op: "find group", Object: name, Err: redoubt.ErrNotFound, Hint: "run redoubt group list to see this host's groups; if the group was deleted, use virsh edit to point the VM at its images, which are raw"}
	case g.Error != "":
		return nil, refusal(g.Hint, "the disks of group %s are not being served: %s", name, g.Error)
	case g.ReadOnly:
		return nil, refusal("first return the group to this host with redoubt failback "+name+", or redoubt failover cancel "+name, "the disks of group %s are read-only on this host (state %s)", name, g.State)
	}
	return g, nil
}

// diskOf returns a disk of g, nil if either is not there.
func diskOf(g *adminv1.Group, name string) *adminv1.Disk {
	for _, d := range g.GetDisks() {
		if d.Name == name {
			return d
		}
	}
	return nil
}

func (h *Host) createGroup(ctx context.Context, r *adminv1.CreateGroupRequest) error {
	made, err := ask(ctx, h.daemon.CreateGroup, r)
	h.report.Warn(made.GetWarnings()...)
	return err
}

// previewLabels warns in a dry run of labels that would weaken a group's protection, as createGroup does.
func (h *Host) previewLabels(ctx context.Context, group string, labels map[string]string) {
	preview, _ := ask(ctx, h.daemon.PreviewCall, admin.PreviewOf(&adminv1.CreateGroupRequest{Group: group, Labels: labels})) // The site holds that back in any case.
	for _, c := range preview.GetConsequences() {
		h.report.Warn(c.Text)
	}
}

// underFreeName calls create, with other names in p.Group for as long as the name is taken.
func (v *lockedVM) underFreeName(p *plan, create func() error) error {
	err := create()
	taken := err
	mayRename := p.NewGroup && p.AnyName
	for n := 2; mayRename && errors.Is(err, redoubt.ErrExists) && n <= maxNames; n++ {
		p.Group = fmt.Sprintf("%s-%d", v.stem, n)
		err = create()
	}
	if errors.Is(err, redoubt.ErrExists) && !p.AnyName {
		return &redoubt.Error{Op: "use the name given with --group", Err: err, Hint: fmt.Sprintf("choose another name, or omit --group; to free the name of a released VM's group, run at the secondary site: "+
			"redoubt group unprotect %[1]s --delete-points, then redoubt group forget %[1]s", p.Group)}
	} else if err != nil {
		return err
	}
	if taken != nil {
		v.report.Warn(fmt.Sprintf("the group is named %s, because the VM's own name is not available (%v)", p.Group, taken))
	}
	return nil
}

func (h *Host) removeDisks(ctx context.Context, group string, names []string) error {
	for _, name := range names {
		if _, err := ask(ctx, h.daemon.RemoveDisk, &adminv1.RemoveDiskRequest{Group: group, Disk: name}); err != nil {
			return err
		}
	}
	return nil
}

func (h *Host) deleteGroup(ctx context.Context, group string) error {
	r, err := ask(ctx, h.daemon.DeleteGroup, &adminv1.DeleteGroupRequest{Group: group})
	if errors.Is(err, redoubt.ErrState) || errors.Is(err, redoubt.ErrUnavailable) { // the way out needs no secondary
		r, err = ask(ctx, h.daemon.DeleteGroup, &adminv1.DeleteGroupRequest{Group: group, Force: true})
	}
	if err == nil {
		h.report.Warn(r.Warnings...)
		h.report.Say("group %s was deleted on this host; its recovery points remain at the secondary site", group)
	}
	return err
}
