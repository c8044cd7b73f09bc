package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

func hostFlag(c *cobra.Command, host *string) {
	c.Flags().StringVar(host, "host", "", "on a node: act on this `HOST`, which must set source.allow_remote_protect")
}

// checkHostFlag refuses a daemon that is too old for --host. It would ignore the name, and act on its own disks.
func (a *app) checkHostFlag(ctx context.Context, host string) error {
	if host == "" {
		return nil
	}
	_, err := a.hostDisks(ctx, host)
	return err
}

// hostDisks returns what the site may manage on a host, or why that is nothing.
func (a *app) hostDisks(ctx context.Context, host string) (*adminv1.HostDisks, error) {
	r, err := ask(ctx, a, (*admin.Client).ListHostDisks, &adminv1.ListHostDisksRequest{Host: host})
	if err != nil {
		return nil, err
	}
	if len(r.Hosts) != 1 {
		return nil, errors.New("the daemon did not describe the host")
	}
	h := r.Hosts[0]
	fail := func(is error, why, hint string) (*adminv1.HostDisks, error) {
		return nil, &redoubt.Error{Op: "manage the disks of", Object: host, Err: redoubt.NewRemoteError(why, is), Hint: hint}
	}
	switch {
	case h.State != states.InventoryListed:
		return fail(redoubt.ErrUnavailable, h.Problem, h.Hint)
	case !h.ProtectAllowed:
		return fail(redoubt.ErrDenied, "the host does not allow the secondary site to do that", h.AllowHint)
	}
	return h, nil
}

// listHostDisks shows the disks of one group of a host, or all of its groups and candidates.
func (a *app) listHostDisks(ctx context.Context, host, group string) error {
	h, err := a.hostDisks(ctx, host)
	if err != nil {
		return err
	}
	if group != "" {
		h.Candidates, h.Groups = nil, slices.DeleteFunc(h.Groups, func(g *adminv1.ConfiguredGroup) bool { return g.Name != group })
		if len(h.Groups) == 0 {
			return &redoubt.Error{Op: "find group", Object: group, Err: redoubt.ErrNotFound, Hint: "omit the group to see all disks of " + h.Host}
		}
	}
	return a.show(h, func(w io.Writer) {
		t := newTable(w, "PATH", "STATE")
		for _, g := range h.Groups {
			for _, d := range g.Disks {
				t.row(d.Path, "disk "+d.Name+" of group "+g.Name)
			}
		}
		for _, d := range h.Candidates {
			state := "can be protected (" + iec(d.Size) + ")"
			if d.Problem != "" {
				state = "cannot be protected: " + d.Problem
			}
			t.row(d.Path, state)
		}
		t.flush()
		if group == "" {
			fmt.Fprintln(w, "\n"+h.AllowHint)
		}
	})
}
