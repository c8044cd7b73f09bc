package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
)

func vmMapCommand(a *app) *cobra.Command {
	q := &adminv1.MapMachinesRequest{Set: map[string]string{}}
	c := &cobra.Command{
		Use: "map [KEY=VALUE]...", Short: "show or set the networks, addresses and hardware that VMs get at the secondary site", Args: cobra.ArbitraryArgs,
		Long: `Run it on a node. Anything that is not mapped stays as it is on the protected host. Use * as
NAME, MODEL or TYPE to match all others. The path and emulator keys can be set only by a command
run on the node itself, through redoubtd's local socket.

  network.NAME  replaces a network or bridge: a libvirt network, bridge:NAME or none
  path.PATH     the runners' path for a firmware file, read-only medium or directory
  cpu.MODEL     replaces a CPU model: another model, host-model or host-passthrough
  machine.TYPE  replaces a QEMU machine type
  hyperv.NAME   off drops a Hyper-V enlightenment, such as evmcs, and those that need it
  emulator      the path of QEMU
  type          kvm, or qemu for emulation
  memory        the most memory that a VM gets, such as 16GiB
  cpus          the largest number of CPUs that a VM gets
  runner        the only runner (hypervisor at the secondary site) to use
  ready         how to detect a finished boot: agent, port:[ADDRESS:]PORT, serial:TEXT,
                mount:PATH, write or running
  ready.limit   how long the boot may take (default 5m)
  test.subnet   the runner's address in a test failover's network, such as 10.0.0.1/24, or none

On Proxmox runners:

  vmid          the copy's VMID in a failover (default: the same as at home if it is free)
  test.vmid     the first VMID to try for a test (default 9000)
  vlan.OLD      replaces a VLAN tag, or sets that of a server's card: a tag or none

Address rules give a copy other static IP addresses than it has at home. A rule that would give
two machines the same address is refused.

  subnet.OLD/LENGTH  the new subnet, as NEW/LENGTH; each address keeps its host part
  address.OLD        the new address, as NEW or NEW/LENGTH
  gateway.OLD        the new gateway
  dns.OLD            the new name server; dns.* replaces all
  test.addresses     old (default) or new: whether test failovers use the address rules`,
		Example: "  redoubt vm map network.br0=bridge:br-dr 'cpu.*=host-model'\n  redoubt vm map --group db1 ready=port:5432\n  redoubt vm map subnet.10.0.0.0/24=10.1.0.0/24 gateway.10.0.0.1=10.1.0.254",
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			for _, arg := range args {
				key, value, _ := strings.Cut(arg, "=")
				if value == "" {
					return usage(c, "write KEY=VALUE, or --unset KEY", "%q has no value", arg)
				}
				q.Set[key] = value
			}
			effect.Note(c.Context(), false)
			if len(q.Set)+len(q.Unset) > 0 {
				if _, err := ask(c.Context(), a, (*admin.Client).MapMachines, q); err != nil {
					return err
				}
			}
			r, err := ask(c.Context(), a, (*admin.Client).ListMachineMappings, &adminv1.ListMachineMappingsRequest{})
			if err != nil {
				return err
			}
			r.Mappings = slices.DeleteFunc(r.Mappings, func(m *adminv1.MachineMapping) bool { return q.Group != "" && m.Group != "" && m.Group != q.Group })
			r.Addresses = slices.DeleteFunc(r.Addresses, func(m *adminv1.MachineAddresses) bool { return q.Group != "" && m.Group != q.Group })
			return a.show(r, func(w io.Writer) {
				t := newTable(w, "GROUP", "KEY", "VALUE")
				for _, m := range r.Mappings {
					for _, key := range slices.Sorted(maps.Keys(m.Values)) {
						t.row(cmp.Or(m.Group, "(all)"), key, m.Values[key])
					}
				}
				t.flush()
				printAddresses(w, r.Addresses)
			})
		}),
	}
	c.Flags().StringVar(&q.Group, "group", "", "apply the mapping only to the VM of this `GROUP`")
	c.Flags().StringArrayVar(&q.Unset, "unset", nil, "remove the mapping for `KEY`; repeatable")
	return c
}

func vmCheckCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "check [GROUP]", Short: "check whether the secondary site's hypervisors (runners) can start the VMs", Args: args("[GROUP]"),
		Long: `Run it on a node. It starts no guest. For each VM and each runner (a hypervisor at the secondary
site), it lists missing resources and all differences from the VM's definition on its host. It
also lists old and new IP addresses. It fails if there is a VM that no runner can start, or whose
address would conflict with another.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			r, err := ask(c.Context(), a, (*admin.Client).CheckMachines, &adminv1.CheckMachinesRequest{Group: optional(args, 0)})
			if err != nil {
				return err
			}
			var unfit []string
			for _, f := range r.Fits {
				if !slices.ContainsFunc(r.Fits, func(o *adminv1.MachineFit) bool { return o.Group == f.Group && len(o.Lacks) == 0 }) {
					unfit = append(unfit, f.Group)
				}
			}
			if err := a.show(r, func(w io.Writer) { printFits(w, r); printAddresses(w, r.Addresses) }); err != nil || unfit == nil {
				return cmp.Or(err, addressConflict(r.Addresses))
			}
			return &redoubt.Error{Op: "check the VMs", Err: jobFailure{"no runner could start " + strings.Join(slices.Compact(unfit), ", "), redoubt.ErrState}, Hint: "install the missing resources on a hypervisor at the secondary site, or map them to others: see redoubt vm map --help"}
		}),
	}
}

// addressConflict returns the first conflict as an error.
func addressConflict(machines []*adminv1.MachineAddresses) error {
	for _, m := range machines {
		if len(m.Conflicts) > 0 {
			return &redoubt.Error{Op: "check the VMs", Err: jobFailure{m.Conflicts[0].Problem, redoubt.ErrState}, Hint: m.Conflicts[0].Hint}
		}
	}
	return nil
}

func printAddresses(w io.Writer, machines []*adminv1.MachineAddresses) {
	if len(machines) == 0 {
		return
	}
	fmt.Fprintln(w)
	t := newTable(w, "GROUP", "KIND", "AT HOME", "AT THIS SITE")
	for _, m := range machines {
		for _, c := range m.Addresses {
			t.row(m.Group, c.Kind, c.Old, c.New)
		}
		if len(m.Addresses) == 0 {
			t.row(m.Group, "address", "none known", "")
		}
	}
	t.flush()
	for _, m := range machines {
		for _, c := range m.Conflicts {
			fmt.Fprintf(w, "conflict: %s; %s\n", c.Problem, c.Hint)
		}
		for _, warning := range m.Warnings {
			fmt.Fprintf(w, "%s: %s\n", m.Group, warning)
		}
	}
}

func printFits(w io.Writer, r *adminv1.CheckMachinesResponse) {
	fmt.Fprintln(w, "runners:", cmp.Or(strings.Join(r.Runners, ", "), "none"))
	for i, f := range r.Fits {
		can := "can"
		if len(f.Lacks) > 0 {
			can = "cannot"
		}
		fmt.Fprintf(w, "%s %s start at %s\n", f.Group, can, cmp.Or(f.Runner, "this site"))
		for _, lack := range f.Lacks {
			fmt.Fprintln(w, " ", lack)
		}
		printDifferences(w, "  ", f.LeftOut)
		if lastOfGroup := i+1 == len(r.Fits) || r.Fits[i+1].Group != f.Group; lastOfGroup && len(f.CaptureLimits) > 0 {
			fmt.Fprintf(w, "limits of snapshot capture on the host of %s:\n  %s\n", f.Group, strings.Join(f.CaptureLimits, "\n  "))
		}
	}
}

// printDifferences lists how a machine at a runner differs from its definition at home.
func printDifferences(w io.Writer, indent string, differences []string) {
	if len(differences) > 0 {
		fmt.Fprintf(w, "%sdifferences from the definition on the host:\n", indent)
	}
	for _, d := range differences {
		fmt.Fprintf(w, "%s  %s\n", indent, d)
	}
}
