package main

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/site/config"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

func failbackCommand(a *app) *cobra.Command {
	var noMachine, unproven, force, dryRun, allSteps, createVM bool
	var rescueAddress string
	c := &cobra.Command{Use: "failback GROUP", Short: "move production back to the protected host without losing writes", Args: args("GROUP"),
		Long: `Run it on a secondary node while reverse replication is running, or with --all-steps. It first verifies by checksums, while clients
keep writing, that the host's disks match the production disks and the newest recovery point. Then it stops writes at
the secondary site, replicates the rest, and makes the host's disks writable. After a planned failover it
waits for reverse replication to start automatically. Ctrl-C does not cancel the job.

Stop the applications and unmount the disks first. File systems that are still mounted are flushed, but clients
are disconnected permanently, so the command asks first, or needs --yes. A VM is shut down at the secondary site
and started on the host. If it does not start there, the command fails, and a VM that was running returns to the secondary site.

A whole server fails back through a rescue system. If it is matched to a VMware VM, --all-steps boots that system through
vCenter, and succeeds once the server runs again. This overwrites the VM's disks, including the writes that an unplanned
failover lost. The site continues after Ctrl-C or the failure of a node; "redoubt job cancel GROUP" stops it and cleans up.`}
	c.RunE = a.runE(func(c *cobra.Command, args []string) error {
		if !allSteps && (createVM || rescueAddress != "") {
			return usage(c, "add --all-steps", "--create-vm and --rescue-address apply only to a failback with all steps")
		}
		if _, err := config.ParseNetwork(rescueAddress); err != nil {
			return usage(c, redoubt.Hint(err), "invalid --rescue-address %q", rescueAddress)
		}
		if dryRun {
			return a.checkFailover(c.Context(), &adminv1.CheckFailoverRequest{Group: args[0], Kind: catalog.JobFailback.String(), NoMachine: noMachine, Unproven: unproven, Force: force,
				AllSteps: allSteps, CreateVm: createVM, RescueAddress: rescueAddress})
		}
		if allSteps {
			request := &adminv1.StartVMFailbackRequest{Group: args[0], NoMachine: noMachine, Force: force, CreateVm: createVM, RescueAddress: rescueAddress}
			if err := a.confirmAllSteps(c.Context(), request); err != nil {
				return err
			}
			if handled, err := a.failBackVM(c.Context(), request); handled || err != nil {
				return err
			}
			if err := a.prepareFailback(c.Context(), args[0]); err != nil {
				return err
			}
		}
		r, err := ask(c.Context(), a, (*admin.Client).Failback, &adminv1.FailbackRequest{Group: args[0], NoMachine: noMachine, Unproven: unproven, Force: force})
		if err != nil {
			return err
		}
		return cmp.Or(a.show(r, func(w io.Writer) {
			label, down := downtime(r.PausedMs, r.OutageMs)
			fmt.Fprintf(w, "%s accepts writes again from position %s, in epoch %d; %s %s\n", r.Writer, position(r.Position), r.Epoch, label, down)
			printConnect(w, r.Shares...)
		}), shareFailure(args[0], r.Shares))
	})
	dryRunChecksFlag(c, &dryRun)
	c.Flags().BoolVar(&noMachine, "no-machine", false, "move only the disks: do not shut the VM down first, and do not start it on the host")
	c.Flags().BoolVar(&unproven, "unproven", false, "skip the verification; the host's disks may then differ from the production disks")
	c.Flags().BoolVar(&force, "force", false, "shut the VM down even if the host seems to lack something that the VM needs to start")
	c.Flags().BoolVar(&allSteps, "all-steps", false, "first commit the failover, start reverse replication and wait for it, as far as needed; the commit stays even if a later step fails")
	c.Flags().BoolVar(&createVM, "create-vm", false, "if a server's VMware VM is gone, create it from its recorded hardware")
	c.Flags().StringVar(&rescueAddress, "rescue-address", "", "give the rescue system in a VMware VM this `IP/PREFIX[,GATEWAY[,DNS]]`, or dhcp (default: the server's own address if its copy has another one, or else DHCP)")
	c.MarkFlagsMutuallyExclusive("all-steps", "unproven")
	return c
}

// prepareFailback does what remains of "failover commit" and "reverse --wait".
func (a *app) prepareFailback(ctx context.Context, group string) error {
	_, g, err := a.findGroup(ctx, group)
	if err != nil {
		return err
	}
	switch g.State {
	case states.FailoverCommitPending:
		if _, err := ask(ctx, a, (*admin.Client).CommitFailover, &adminv1.CommitFailoverRequest{Group: group}); err != nil {
			return err
		}
		if !a.json {
			fmt.Fprintln(a.out, "committed the failover")
		}
	case states.FailedOver, states.ReverseReplicating:
	default:
		return nil // the failback itself reports what the state allows
	}
	a.warnIfWaiting(ctx, group)
	r, err := ask(ctx, a, (*admin.Client).ReverseReplicate, &adminv1.ReverseReplicateRequest{Group: group})
	if err != nil {
		return err
	}
	if r.OrphanRecords > 0 {
		a.warn([]string{fmt.Sprintf("%d writes that only the host had are saved as a branch; to list them, run redoubt failover receipt %s", r.OrphanRecords, group)})
	}
	return a.waitInSync(ctx, group)
}
