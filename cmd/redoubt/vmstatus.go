package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/shell"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vm/move"
)

func vmListCommand(a *app) *cobra.Command {
	var all bool
	var host string
	c := &cobra.Command{
		Use: "list", Short: "list the VMs of this host or, on a node, all protected VMs", Args: args(),
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			if all || host != "" {
				return a.listInventory(c.Context(), host)
			}
			return a.listVMs(c.Context())
		}),
	}
	c.Flags().BoolVar(&all, "all", false, "ask every host for its VMs, and show why any cannot be protected")
	c.Flags().StringVar(&host, "host", "", "like --all, for this `HOST` only")
	return c
}

func vmStatusCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "status [NAME]", Short: "show a VM's protection state, disks and old images", Args: args("[NAME]"),
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			if len(args) == 0 {
				return a.listVMs(c.Context())
			}
			return a.showVM(c.Context(), args[0])
		}),
	}
}

// vmStatus is what libvirt and the machine's group say.
type vmStatus struct {
	move.Machine
	Host       string   `json:"host"`
	Protection string   `json:"protection"` // the state of the group
	Lag        *float64 `json:"lag_seconds"`
	Hint       string   `json:"hint"`
	Interval   float64  `json:"interval_seconds,omitempty"` // between two snapshots

	Scan *adminv1.ScanProgress `json:"scan,omitempty"`
}

func (a *app) vms(ctx context.Context) ([]vmStatus, error) {
	st, err := ask(ctx, a, (*admin.Client).GetStatus, &adminv1.GetStatusRequest{})
	if err != nil {
		return nil, err
	}
	out := []vmStatus{}
	if a.local() && slices.Contains(st.Node.GetRoles(), "source") {
		err = a.atHypervisor(ctx, func(h *move.Host) error {
			machines, err := h.Machines(ctx)
			for _, m := range machines {
				v := vmStatus{Machine: m, Host: st.Node.Name, Protection: states.Unprotected}
				if m.ProtectedBy != "" {
					v.Protection = "by " + m.ProtectedBy
				}
				out = append(out, v)
			}
			return err
		})
	}
	for _, g := range st.Groups {
		i := -1
		for n, v := range out {
			if owner := cmp.Or(g.Machine.GetName(), v.Name); v.Group == g.Id && v.Name != owner {
				out[n].Problem, out[n].Hint = "this VM uses the protected disks of VM "+owner, g.Machine.Hint
			} else if v.Group == g.Id && i < 0 {
				i = n
			}
		}
		if i < 0 && g.Machine != nil {
			i, out = len(out), append(out, vmOfGroup(g))
		}
		if i >= 0 && out[i].ProtectedBy == "" {
			v := &out[i]
			v.Protection, v.Lag, v.Problem, v.Hint = g.State, g.LagSeconds, cmp.Or(v.Problem, g.Machine.GetProblem()), g.Machine.GetHint()
			if c := g.Capture; c != nil {
				v.Capture, v.Interval, v.Scan = config.CaptureSnapshot, c.IntervalSeconds, c.Scan
				if v.Problem == "" {
					v.Problem, v.Hint = c.Problem, c.Hint
				}
			}
		}
	}
	isServer := slices.ContainsFunc(st.Groups, func(g *adminv1.Group) bool { return g.Machine.GetServer() })
	if isServer && errors.Is(err, redoubt.ErrUnavailable) { // a server need not have libvirt
		err = nil
	} else if err != nil && len(out) > 0 { // what the daemon knows is shown without libvirt
		a.warn([]string{err.Error()})
		err = nil
	}
	return out, err
}

func vmOfGroup(g *adminv1.Group) vmStatus {
	m := move.Machine{Name: cmp.Or(g.Machine.Name, g.Id), State: g.Machine.State, Group: g.Id, Disks: []move.Disk{}, Originals: []string{}}
	for _, d := range g.Machine.Disks {
		m.Disks = append(m.Disks, move.Disk{Target: d.Target, Protected: d.Disk != ""})
	}
	return vmStatus{Machine: m, Host: g.Machine.Host}
}

func (a *app) listVMs(ctx context.Context) error {
	all, err := a.vms(ctx)
	if err != nil {
		return err
	}
	return a.printVMs(all)
}

func (a *app) printVMs(all []vmStatus) error {
	if a.json {
		return a.printJSON(map[string]any{"machines": all})
	}
	t := newTable(a.out, "MACHINE", "STATE", "HOST", "GROUP", "PROTECTION", "LAG")
	for _, v := range all {
		t.row(titled(v.Name, v.Title), v.State, v.Host, v.Group, v.Protection, v.lag())
	}
	t.flush()
	for _, v := range all {
		if trouble := cmp.Or(v.unfinished(), v.Problem); trouble != "" {
			fmt.Fprintf(a.out, "%s: %s\n", v.Name, trouble)
		}
		if v.Scan != nil {
			fmt.Fprintf(a.out, "%s: reading the disks in full, %s\n", v.Name, scanProgress(v.Scan))
		}
	}
	return nil
}

// showVM shows the machine of a name, or else of a group.
func (a *app) showVM(ctx context.Context, name string) error {
	all, err := a.vms(ctx)
	if err != nil {
		return err
	}
	for _, meant := range []func(vmStatus) bool{
		func(v vmStatus) bool { return v.Name == name && (v.Group == "" || v.Protection != states.Unprotected) },
		func(v vmStatus) bool { return v.Name == name || v.Group == name },
	} {
		if i := slices.IndexFunc(all, meant); i >= 0 && a.json {
			return a.printJSON(all[i])
		} else if i >= 0 {
			all[i].print(a.out)
			return nil
		}
	}
	return &redoubt.Error{Op: "find VM", Object: name, Err: redoubt.ErrNotFound, Hint: "run redoubt vm list to see the VMs"}
}

// titled returns a VM's name for a table. A Proxmox VM has a title beside its VMID.
func titled(name, title string) string {
	if title == "" {
		return name
	}
	return name + " (" + title + ")"
}

func (v vmStatus) lag() string {
	if v.Group == "" || v.ProtectedBy != "" {
		return ""
	}
	return lag(v.Lag)
}

// captureMode describes snapshot capture at an interval in seconds, which is 0 if it is not known.
func captureMode(interval float64) string {
	if interval == 0 {
		return config.CaptureSnapshot
	}
	return fmt.Sprintf("%s, every %s", config.CaptureSnapshot, config.Duration(interval*float64(time.Second)))
}

func (v vmStatus) unfinished() string {
	if v.Move == "" {
		return ""
	}
	return fmt.Sprintf("redoubt vm %s %s has not finished; if that command is no longer running, run it again to continue, or add --cancel", v.Move, shell.Word(v.Name))
}

func (v vmStatus) print(w io.Writer) {
	pairs := []string{"machine", titled(v.Name, v.Title), "state", v.State, "host", v.Host, "group", v.Group, "protection", v.Protection, "lag", v.lag()}
	if v.Capture != "" {
		pairs = append(pairs, "capture", captureMode(v.Interval))
	}
	if v.Scan != nil {
		pairs = append(pairs, "full read", scanProgress(v.Scan))
	}
	for _, d := range v.Disks {
		text := "unprotected"
		switch {
		case d.Copied != nil:
			text = fmt.Sprintf("%.0f %% copied", 100**d.Copied)
		case d.Protected:
			text = "protected"
		case d.Excluded:
			text = "excluded"
		}
		if (!d.Protected || v.Capture != "") && d.Source != "" {
			text += ", " + d.Source
		}
		pairs = append(pairs, "disk "+d.Target, text)
	}
	fields(w, append(pairs, "move", v.unfinished(), "problem", v.Problem, "hint", v.Hint, "old images", strings.Join(v.Originals, ", "))...)
	if v.Unguarded && v.Move == "" {
		fmt.Fprintf(w, "\nnothing stops another VM from using this VM's disks; to install the libvirt hook that prevents this, run redoubt vm protect %s\n", shell.Word(v.Name))
	}
	if len(v.Originals) > 0 && v.Move == "" {
		again := "protect"
		if v.Group == "" {
			again = "release"
		}
		fmt.Fprintf(w, "\nthe old images are out of date; to delete them, run redoubt vm %s %s --delete-originals\n", again, shell.Word(v.Name))
	}
}

func machineNoun(m *adminv1.Machine) string {
	if m.GetServer() {
		return "server"
	}
	return "VM"
}
