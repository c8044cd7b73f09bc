package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vcenter/guests"
)

func vcenterCommand(a *app) *cobra.Command {
	return parent("vcenter", "connect the site to VMware vCenter, and see which of its VMs are protected",
		vcenterConnectCommand(a), vcenterStatusCommand(a), vcenterListCommand(a), vcenterForgetCommand(a), vcenterDisconnectCommand(a))
}

func vcenterStatusCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "show the connection, and the recorded VM of each protected server", Args: args(),
		Long: "It also tries the connection, and lists the privileges that the user lacks. If that fails,\nit shows the problem beside the records.",
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			r, err := ask(c.Context(), a, (*admin.Client).GetVCenter, &adminv1.GetVCenterRequest{})
			if err != nil {
				return err
			}
			if v := r.Vcenter; v != nil {
				tried, err := a.vcenterMachines(c, &adminv1.ListVCenterMachinesRequest{CheckPrivileges: true})
				if err != nil {
					v.Problem, v.Hint = errtext.Describe(err), redoubt.Hint(err)
				}
				v.MissingPrivileges, v.MissingForCreate = tried.GetMissingPrivileges(), tried.GetMissingForCreate()
			}
			return a.show(r, func(w io.Writer) { printVCenter(w, r.Vcenter, r.Matches) })
		}),
	}
}

func printVCenter(w io.Writer, v *adminv1.VCenter, matches []*adminv1.VCenterMatch) {
	if v == nil {
		fmt.Fprintln(w, "the site is not connected to vCenter; see redoubt vcenter connect --help")
		return
	}
	certificate := "verified with the system's CAs"
	if v.OwnCa {
		certificate = "verified with the given CA"
	} else if v.Fingerprint != "" {
		certificate = "pinned, " + v.Fingerprint
	}
	fields(w, "address", v.Address, "product", v.Product, "user", v.User, "certificate", certificate, "connected", stamp(v.Connected),
		"missing to fail back", strings.Join(v.MissingPrivileges, ", "), "missing to create a VM", strings.Join(v.MissingForCreate, ", "), "problem", v.Problem, "hint", v.Hint)
	fmt.Fprintln(w)
	printMatches(w, matches)
}

func printMatches(w io.Writer, matches []*adminv1.VCenterMatch) {
	if len(matches) == 0 {
		fmt.Fprintln(w, "no protected server is matched with a VM; see redoubt vcenter list")
		return
	}
	t := newTable(w, "GROUP", "VM", "HARDWARE RECORDED")
	for _, m := range matches {
		t.row(m.Group, m.Path, yes(m.HardwareRecorded))
	}
	t.flush()
	for _, m := range matches {
		printProblem(w, m.Group, m.Problem, m.Hint)
	}
}

func printProblem(w io.Writer, about, problem, hint string) {
	if problem != "" {
		fmt.Fprintf(w, "%s: %s\n", about, problem)
	}
	if problem != "" && hint != "" {
		fmt.Fprintf(w, "  hint: %s\n", hint)
	}
}

// vcenterSelectionFlags adds the flags that choose among the VMs of vCenter.
func vcenterSelectionFlags(c *cobra.Command, prefix string, r *adminv1.ListVCenterMachinesRequest) {
	once := func(p *string) func(string) error {
		return func(value string) error {
			if *p != "" {
				return errors.New("the flag can be given only once")
			}
			*p = value
			return nil
		}
	}
	c.Flags().Func(prefix+"folder", "take the VMs in this `FOLDER` of vCenter and below it, given by its name or path", once(&r.Folder))
	c.Flags().Func(prefix+"tag", "take the VMs with the vSphere tag `[CATEGORY/]NAME`", once(&r.Tag))
}

// vcenterMachines fails if the site is not connected.
func (a *app) vcenterMachines(c *cobra.Command, q *adminv1.ListVCenterMachinesRequest) (*adminv1.ListVCenterMachinesResponse, error) {
	r, err := ask(c.Context(), a, (*admin.Client).ListVCenterMachines, q)
	if err == nil && r.Address == "" {
		err = guests.NotConnected("list the VMs of vCenter")
	}
	return r, err
}

func vcenterListCommand(a *app) *cobra.Command {
	var unprotected bool
	q := &adminv1.ListVCenterMachinesRequest{}
	c := &cobra.Command{
		Use: "list", Short: "list the VMs of vCenter, and show which are not protected", Args: args(),
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			r, err := a.vcenterMachines(c, q)
			if err != nil {
				return err
			}
			counts := map[string]int{}
			for _, m := range r.Machines {
				counts[m.Protection]++
			}
			r.Machines = slices.DeleteFunc(r.Machines, func(m *adminv1.VCenterMachine) bool { return unprotected && m.Protection == states.MachineProtected })
			return a.show(r, func(w io.Writer) {
				printVCenterMachines(w, r.Machines)
				fmt.Fprintf(w, "\n%d protected, %d unprotected, %d ambiguous, %d unsupported\n",
					counts[states.MachineProtected], counts[states.MachineUnprotected], counts[states.MachineAmbiguous], counts[states.MachineUnsupported])
			})
		}),
	}
	vcenterSelectionFlags(c, "", q)
	c.Flags().BoolVar(&unprotected, "unprotected", false, "leave out the protected VMs")
	return c
}

func printVCenterMachines(w io.Writer, machines []*adminv1.VCenterMachine) {
	t := newTable(w, "MACHINE", "STATE", "PROTECTION", "GROUP", "ADDRESS", "FOLDER", "TAGS").optional("TAGS", "ADDRESS")
	for _, m := range machines {
		state := states.VMOff
		if m.Running {
			state = states.VMRunning
		}
		t.row(m.Name, state, m.Protection, m.Group, cmp.Or(m.Addresses...), m.Folder, strings.Join(m.Tags, ", "))
	}
	t.flush()
	for _, m := range machines {
		if m.Protection == states.MachineAmbiguous || m.MaybeSupported {
			printProblem(w, m.Name, m.Problem, m.Hint)
		}
	}
}

func vcenterForgetCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "forget GROUP", Short: "forget the recorded VM of a server, and match the server again", Args: args("GROUP"),
		Long: `Run it as root on a node, if the server now runs on another VM with the same UUID, or has left vCenter.
The recorded hardware is deleted too, so a failback can no longer create the old VM.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).ForgetVCenterMatch, &adminv1.ForgetVCenterMatchRequest{Group: args[0]}, func(w io.Writer, r *adminv1.ForgetVCenterMatchResponse) {
				if r.Match == nil {
					fmt.Fprintf(w, "group %s is no longer matched with a VM\n", args[0])
					return
				}
				printMatches(w, []*adminv1.VCenterMatch{r.Match})
			})
		}),
	}
}

func vcenterDisconnectCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "disconnect", Short: "delete the connection and its password", Args: args(),
		Long: "Run it as root on a node. The servers stay protected, but failovers and failbacks no longer control their VMs.",
		RunE: a.runE(func(c *cobra.Command, _ []string) error {
			return askAndShow(c.Context(), a, (*admin.Client).DisconnectVCenter, &adminv1.DisconnectVCenterRequest{}, func(w io.Writer, _ *adminv1.DisconnectVCenterResponse) {
				fmt.Fprintln(w, "the site is no longer connected to vCenter")
			})
		}),
	}
}
