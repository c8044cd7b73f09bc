package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/share/sharing"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// launch is what a command does about the machine of the disks that it opens.
type launch struct {
	*app
	test       bool // the disks are not production
	noMachine  bool
	screenshot pngFile

	placement *adminv1.Placement
	failure   error
	unshared  error // why the disks that are open cannot be used over iSCSI
}

func (l *launch) flags(c *cobra.Command) {
	c.Flags().BoolVar(&l.noMachine, "no-machine", false, "for a VM: open its disks, but do not start it")
	l.screenshotFlag(c)
	c.MarkFlagsMutuallyExclusive("no-machine", "screenshot")
}

func (l *launch) screenshotFlag(c *cobra.Command) {
	c.Flags().Var(&l.screenshot, "screenshot", "wait until the VM has booted, and save a screenshot to this PNG `FILE`")
}

// follow waits until the machine of x is started, for a screenshot until it is ready, and
// notes in x how far it has come.
func (l *launch) follow(ctx context.Context, x *adminv1.Export) {
	if x == nil {
		return
	}
	l.failure, l.unshared = l.wait(ctx, x), shareFailure(x.Group, sharing.Of(x.Disks))
	l.placement = x.Placement
	if l.screenshot != "" && (l.failure == nil || x.Placement.GetState() == states.PlacementUnproven) {
		l.failure = cmp.Or(l.failure, l.screenshot.fetch(ctx, l.app, &adminv1.GetScreenshotRequest{Group: x.Group, Export: x.Id}))
	}
}

func (l *launch) wait(ctx context.Context, x *adminv1.Export) error {
	first, said := true, false
	for ctx, w := range l.poll(ctx, "the VM of group "+x.Group, x.Group, jobPoll) {
		last := x.Placement
		if !first {
			r, err := ask(ctx, l.app, (*admin.Client).GetPlacement, &adminv1.GetPlacementRequest{Group: x.Group, Export: x.Id})
			if err != nil {
				return err
			}
			x.Placement = r.Placement
		}
		first = false
		switch p := x.Placement; {
		case p == nil && last.GetTentative():
			return &redoubt.Error{Op: "start the VM of group", Object: x.Group, Err: jobFailure{cmp.Or(last.Problem, "the VM did not start"), redoubt.ErrState},
				Hint: "the failover was cancelled, and the host restarts the VM if it was running; check with redoubt status " + x.Group}
		case p.GetTentative(): // The node either starts the VM or cancels the failover.
		case p == nil, p.State == states.PlacementReady, p.State == states.PlacementBooting && l.screenshot == "":
			return nil
		case p.State != states.PlacementStarting && p.State != states.PlacementBooting:
			return &redoubt.Error{Op: "start the VM of group", Object: x.Group, Err: jobFailure{cmp.Or(p.Problem, "the VM's state is "+p.State), redoubt.ErrState}, Hint: p.Hint}
		case p.State == states.PlacementBooting && !said && !l.json:
			said = true
			fmt.Fprintf(l.err, "VM %s is booting on %s; waiting for this sign of a successful boot: %s\n", p.Domain, p.Runner, p.Proof)
		}
		w.report("the VM is %s", x.Placement.State)
	}
	return ctx.Err()
}

// followProduction is follow behind a job, whose answer has no export.
func (l *launch) followProduction(ctx context.Context, group string) *adminv1.Placement {
	r, _ := ask(ctx, l.app, (*admin.Client).GetPlacement, &adminv1.GetPlacementRequest{Group: group}) // Without an answer, there is no VM to follow.
	l.follow(ctx, &adminv1.Export{Group: group, Placement: r.GetPlacement()})
	return l.placement
}

// end takes the result of printing the answer. A VM that did not start fails the command, except
// for a test failover without a screenshot. So does a share that does not work.
func (l *launch) end(printed error) error {
	printed = cmp.Or(printed, l.unshared)
	if !l.test || l.screenshot != "" {
		return cmp.Or(printed, l.failure)
	}
	if l.failure != nil {
		l.warn([]string{strings.TrimSuffix(l.failure.Error()+"; "+redoubt.Hint(l.failure), "; ")})
	}
	return printed
}

func printPlacement(w io.Writer, p *adminv1.Placement) {
	state := p.GetState()
	if state == states.PlacementReady {
		state = fmt.Sprintf("ready after %s (%s)", p.ReadyAfter.AsDuration().Round(100*time.Millisecond), p.Proof)
	}
	fields(w, "machine", p.GetDomain(), "runner", p.GetRunner(), "state", state, "evidence", strings.Join(p.GetEvidence(), "; "), "isolated network", p.GetNetwork())
	if len(p.GetAddresses()) > 0 {
		fmt.Fprintln(w, "new addresses:", admin.FormatAddresses(p.Addresses))
	}
	printDifferences(w, "", p.GetLeftOut())
}

// pngFile is a flag that names where a screenshot goes. A wrong place is refused before
// anything is failed over.
type pngFile string

func (f *pngFile) String() string { return string(*f) }
func (f *pngFile) Type() string   { return "string" }

func (f *pngFile) Set(path string) error {
	if st, err := os.Stat(path); err == nil && st.IsDir() {
		return fmt.Errorf("the path is a directory; give a file name, such as %s", filepath.Join(path, "screen.png"))
	}
	if err := vfs.CheckOutput(path, true); err != nil {
		return err
	}
	*f = pngFile(path)
	_, err := os.Stat(filepath.Dir(path) + "/")
	return err
}

func (f *pngFile) fetch(ctx context.Context, a *app, q *adminv1.GetScreenshotRequest) error {
	if *f == "" {
		return nil
	}
	r, err := ask(ctx, a, (*admin.Client).GetScreenshot, q)
	if err != nil {
		return err
	}
	return vfs.WriteOutput(string(*f), r.Png, 0o666, true)
}

func vmStartCommand(a *app) *cobra.Command {
	var runner string
	l := &launch{app: a}
	c := &cobra.Command{
		Use: "start GROUP [TEST]", Short: "start a failed-over VM that is not running", Args: args("GROUP", "[TEST]"),
		Long: `Run it on a node. A failover starts the VM automatically. Use this command if the VM was shut
down, the failover used --no-machine, or the hypervisor that ran the VM is lost.
TEST is the ID of a test failover.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			r, err := ask(c.Context(), a, (*admin.Client).StartMachine, &adminv1.StartMachineRequest{Group: args[0], Export: optional(args, 1), Runner: runner})
			if err != nil {
				return err
			}
			l.follow(c.Context(), &adminv1.Export{Group: args[0], Id: r.Placement.GetExport(), Placement: r.Placement})
			r.Placement = l.placement
			return cmp.Or(a.show(r, func(w io.Writer) { printPlacement(w, r.Placement) }), l.failure)
		}),
	}
	c.Flags().StringVar(&runner, "runner", "", "start the VM on this `RUNNER` (a hypervisor at the secondary site); if the VM still runs elsewhere, that instance is cut off from its disks")
	l.screenshotFlag(c)
	return c
}

func vmScreenshotCommand(a *app) *cobra.Command {
	var to pngFile
	c := &cobra.Command{
		Use: "screenshot GROUP [TEST]", Short: "save a screenshot of a failed-over VM", Args: args("GROUP", "[TEST]"),
		Long: `Run it on a node. TEST is the ID of a test failover.`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			err := to.fetch(c.Context(), a, &adminv1.GetScreenshotRequest{Group: args[0], Export: optional(args, 1)})
			if err == nil && a.json {
				return a.printJSON(map[string]any{"file": to})
			}
			return err
		}),
	}
	c.Flags().Var(&to, "to", "the PNG `FILE` to write")
	_ = c.MarkFlagRequired("to")
	return c
}
