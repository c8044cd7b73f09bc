package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/target/check"
)

func checkCommand(a *app) *cobra.Command {
	return parent("check", "test that recovery points are usable, and keep signed receipts of the results", checkRunCommand(a), checkBisectCommand(a), checkListCommand(a), checkReceiptCommand(a), checkVerifyCommand(a))
}

func checkRunCommand(a *app) *cobra.Command {
	r := &adminv1.RunCheckRequest{}
	var screenshot pngFile
	c := &cobra.Command{
		Use: "run GROUP", Short: "test a recovery point with a script or by booting its VM, and sign the result", Args: args("GROUP"),
		Long: `Opens a recovery point as a test failover on a secondary node, measures the time until every disk can be read
(RTO), runs one of the node's check scripts, hashes the disks, and stores a signed receipt. With --boot, the
group's VM is booted on an isolated network instead of running a script.

The exit code is 7 if the script rejected the disks or timed out, or if the disks were unreadable. It is 1 if
the script could not examine the disks. The receipt's hash is computed differently from that of "redoubt verify".`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			if _, err := admin.ParsePoint(r.Point); err != nil {
				return err
			}
			if !c.Flags().Changed("timeout") {
				a.timeout = 0 // the node's own limit ends it
			}
			r.Group = args[0]
			out, err := ask(c.Context(), a, (*admin.Client).RunCheck, r)
			if err != nil {
				return err
			}
			shot := screenshot.fetch(c.Context(), a, &adminv1.GetScreenshotRequest{Group: r.Group, Check: out.Check.GetId()})
			if err := a.show(out, func(w io.Writer) { printCheck(w, out) }); err != nil || out.Check.GetPassed() {
				return cmp.Or(err, shot)
			}
			if out.Check.GetNotRun() {
				return &redoubt.Error{Op: "check group", Object: args[0], Err: fmt.Errorf("%s: %w", out.Problem, redoubt.ErrScript),
					Hint: "the script's output shows why it could not examine the disks on node " + out.Check.GetNode() + "; the recovery point itself was not tested"}
			}
			return &redoubt.Error{Op: "check group", Object: args[0], Err: fmt.Errorf("%s: %w", out.Problem, redoubt.ErrCorrupt),
				Hint: "run redoubt failover test to inspect the recovery point, or check an earlier point with --at"}
		}),
	}
	atFlag(c.Flags(), &r.Point)
	c.Flags().StringVar(&r.Script, "script", "", "name of the script to run, from the node's directory of check scripts")
	c.Flags().StringVar(&r.Node, "node", "", "node that runs the check (default: the node that receives the command)")
	c.Flags().BoolVar(&r.NoHash, "no-hash", false, "do not hash the disks for the receipt, which avoids reading them in full")
	c.Flags().BoolVar(&r.Boot, "boot", false, "start the group's VM and check that it boots, instead of running a script")
	c.Flags().Var(&screenshot, "screenshot", "with --boot, save a screenshot of the VM to this PNG file")
	c.MarkFlagsOneRequired("script", "boot")
	c.MarkFlagsMutuallyExclusive("script", "boot")
	c.MarkFlagsMutuallyExclusive("script", "screenshot")
	return c
}

func printCheck(w io.Writer, r *adminv1.RunCheckResponse) {
	c, took := r.Check, ""
	if c.Boot == nil {
		took = r.ScriptTook.AsDuration().Round(time.Millisecond).String()
	}
	fields(w, "check", c.Id, "point", position(&adminv1.Position{Epoch: c.Epoch, Lsn: c.Lsn}), "node", c.Node, "script", c.Script,
		"verdict", verdict(c), "problem", r.Problem, "RTO", c.Rto.AsDuration().Round(100*time.Microsecond).String(),
		"script took", took, "receipt hash", r.RootSha256)
	printBoot(w, check.BootOf(c.Receipt))
	if t := strings.TrimSpace(r.OutputTail); t != "" && c.Boot == nil {
		fmt.Fprintf(w, "\n  %s\n", indent(t))
	}
}

func verdict(c *adminv1.Check) string {
	if c.Passed {
		return "passed"
	}
	if c.NotRun {
		return "not run"
	}
	return "FAILED"
}

func checkListCommand(a *app) *cobra.Command {
	return groupCall(a, "list GROUP", "list the newest 32 recovery checks of a group", "", (*admin.Client).ListChecks,
		func(g string) *adminv1.ListChecksRequest { return &adminv1.ListChecksRequest{Group: g} },
		func(w io.Writer, r *adminv1.ListChecksResponse) {
			t := newTable(w, "CHECK", "POINT", "TIME", "SCRIPT", "VERDICT", "RTO", "NODE")
			for _, c := range r.Checks {
				t.row(c.Id, position(&adminv1.Position{Epoch: c.Epoch, Lsn: c.Lsn}), stamp(c.Time), c.Script, verdict(c), c.Rto.AsDuration().Round(100*time.Microsecond).String(), c.Node)
			}
			t.flush()
		})
}

func checkReceiptCommand(a *app) *cobra.Command {
	var screenshot pngFile
	c := &cobra.Command{
		Use: "receipt GROUP [CHECK]", Short: "print the signed receipt of a recovery check", Args: args("GROUP", "[CHECK]"),
		Long: `Prints the receipt of CHECK, or of the newest check. Save it to a file for "redoubt check verify-receipt".`,
		RunE: a.runE(func(c *cobra.Command, args []string) error {
			r, err := ask(c.Context(), a, (*admin.Client).ListChecks, &adminv1.ListChecksRequest{Group: args[0]})
			if err != nil {
				return err
			}
			want := optional(args, 1)
			i := slices.IndexFunc(r.Checks, func(k *adminv1.Check) bool { return want == "" || k.Id == want })
			if i < 0 {
				return &redoubt.Error{Op: "find check", Object: want, Err: redoubt.ErrNotFound, Hint: "run redoubt check list GROUP to see the recorded checks"}
			}
			_, err = a.content().Write(r.Checks[i].Receipt)
			return cmp.Or(err, screenshot.fetch(c.Context(), a, &adminv1.GetScreenshotRequest{Group: args[0], Check: r.Checks[i].Id}))
		}),
	}
	c.Flags().Var(&screenshot, "screenshot", "save the screenshot of a --boot check to this PNG file")
	return c
}

func checkVerifyCommand(a *app) *cobra.Command {
	var ca, screenshot string
	c := &cobra.Command{
		Use: "verify-receipt FILE", Short: "verify the signature of a recovery check receipt offline", Args: args("FILE"),
		Long: `Verifies that a node certified by the CA signed the receipt, and prints the receipt's contents. Only the CA
certificate is needed. The exit code is 6 if the receipt is not genuine.`,
		RunE: a.runE(func(_ *cobra.Command, args []string) error {
			b, err := os.ReadFile(args[0])
			if err != nil {
				return &redoubt.Error{Op: "read receipt", Object: args[0], Err: err}
			}
			r, id, err := check.Verify(b, ca)
			if err == nil {
				err = verifyScreenshot(screenshot, r)
			}
			if err != nil {
				return err
			}
			return a.show(map[string]any{"signed_by": id.String(), "receipt": r}, func(w io.Writer) {
				script := r.Script
				if r.Boot == nil {
					script += " (SHA-256 " + r.ScriptSHA256 + ")"
				}
				fields(w, "signed by", id.String(), "group", string(r.Group)+" ("+r.GroupUUID+")", "point", r.Point.String()+", "+r.PointTime.Format(time.RFC3339Nano),
					"script", script, "verdict", verdict(&adminv1.Check{Passed: r.Passed, NotRun: r.NotRun()}), "problem", r.Problem,
					"finished", r.Finished.Format(time.RFC3339Nano), "RTO", fmt.Sprintf("%.4fs", r.RTOSeconds), "receipt hash", r.RootSHA256)
				printBoot(w, r.Boot)
			})
		}),
	}
	c.Flags().StringVar(&screenshot, "screenshot", "", "also verify that this PNG file matches the screenshot hash in the receipt")
	c.Flags().StringVar(&ca, "ca", "/etc/redoubt/identity/ca.crt", "file with the CA certificate")
	return c
}
