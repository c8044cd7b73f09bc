package main

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/restore/imagefile"
)

// runChanges saves the blocks that a branch changed. It does not need the recovery point under the branch.
func (x *exportTo) runChanges(ctx context.Context, a *app, group, disk string) error {
	if x.branch == "" {
		return &redoubt.Error{Op: "export", Object: group + "/" + disk, Err: fmt.Errorf("--changes-only needs --branch: %w", redoubt.ErrInvalid), Hint: "run redoubt branch list " + group + " to see the branches"}
	}
	id, err := a.branchDisk(ctx, group, x.branch, disk)
	if err != nil {
		return err
	}
	c, err := a.dial()
	if err != nil {
		return err
	}
	defer c.Close()
	ranges, err := imagefile.WriteChanges(x.to, x.force, id, func(apply func([]redoubt.Write) error) error {
		return c.ReadBranch(ctx, redoubt.GroupID(group), x.branch, apply)
	})
	if err != nil {
		return err
	}
	return a.show(map[string]any{"file": x.to, "group": group, "disk": disk, "branch": x.branch, "ranges": ranges}, func(w io.Writer) {
		fmt.Fprintf(w, "%s is not a complete disk; it holds only these byte ranges:\n\n", x.to)
		t := newTable(w, "OFFSET", "LENGTH")
		for _, e := range ranges {
			t.row(fmt.Sprint(e.Off), fmt.Sprint(e.Len))
		}
		t.flush()
	})
}

// branchDisk returns the number that a disk has in a branch's writes.
func (a *app) branchDisk(ctx context.Context, group, branch, disk string) (redoubt.DiskID, error) {
	list, err := ask(ctx, a, (*admin.Client).ListBranches, &adminv1.ListBranchesRequest{Group: group})
	if err != nil {
		return 0, err
	}
	i := slices.IndexFunc(list.Branches, func(b *adminv1.Branch) bool { return b.Id == branch })
	if i < 0 {
		return 0, &redoubt.Error{Op: "find branch", Object: group + "/" + branch, Err: redoubt.ErrNotFound, Hint: "run redoubt branch list " + group + " to see the branches"}
	}
	names := list.Branches[i].HostDisks
	if len(names) == 0 { // Nodes do not record them, nor did earlier versions.
		_, g, err := a.findGroup(ctx, group)
		if err != nil {
			return 0, err
		}
		names = map[uint32]string{}
		for _, d := range g.GetDisks() {
			names[d.Id] = d.Name
		}
	}
	for id, name := range names {
		if name == disk {
			return redoubt.DiskID(id), nil
		}
	}
	return 0, &redoubt.Error{Op: "find disk " + disk + " in branch", Object: group + "/" + branch, Err: redoubt.ErrNotFound, Hint: "run redoubt disk list " + group + " to see the disks"}
}
