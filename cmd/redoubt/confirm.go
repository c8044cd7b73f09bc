package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
)

// A lossFunc describes what a command would delete, one line for each thing. It returns no lines
// if the command deletes nothing with these flags and arguments.
type lossFunc func(a *app, c *cobra.Command, args []string) ([]string, error)

// destructive lists the commands that ask on a terminal before they delete something, or
// do something else that cannot be undone.
var destructive = map[string]lossFunc{
	"approve":           approvalLoss,
	"group unprotect":   unprotectLoss,
	"group forget":      forgetLoss,
	"retention set":     retentionLoss,
	"retention lock":    lockLoss,
	"retention unpin":   unpinLoss,
	"suspicion dismiss": dismissLoss,
	"policy put":        policyPutLoss,
	"policy remove":     policyDeleteLoss,
	"policy accept":     policyAcceptLoss,
	"host label":        hostLabelLoss,
	"branch remove":     branchLoss,
	"relay remove":      spoolLoss,
	"plan remove":       planLoss,
	"failover cancel":   failoverWritesLoss,
	"failover change":   changeLoss,
	"failover planned":  clientsLoss(catalog.JobPlanned),
	"failback":          failbackLoss,
}

const yesUsage = "do not ask for confirmation (the command asks only on a terminal)"

// addConfirmations gives each destructive command its question, and the flag --yes.
func addConfirmations(a *app, root *cobra.Command) {
	for name, loss := range destructive {
		c, rest, err := root.Find(strings.Fields(name))
		if err != nil || len(rest) > 0 {
			panic("no command " + name)
		}
		yes := c.Flags().Bool("yes", false, yesUsage)
		run := c.RunE
		c.RunE = a.runE(func(c *cobra.Command, args []string) error {
			if !*yes && a.interactive() {
				if err := a.confirm(c, args, loss); err != nil {
					return err
				}
			}
			return run(c, args)
		})
	}
}

// confirm says what would be lost, and returns an error unless the operator agrees.
func (a *app) confirm(c *cobra.Command, args []string, loss lossFunc) error {
	lines, err := loss(a, c, args)
	note := a.undoNote(c)
	a.asked = false // nothing has started at the node
	if err != nil {
		lines = append(lines, "Cannot determine everything that this command would delete: "+errtext.Describe(err))
	}
	if len(lines) == 0 {
		return nil
	}
	for _, line := range lines {
		fmt.Fprintln(a.err, oneLine(line))
	}
	fmt.Fprint(a.err, note+" Type yes to continue: ")
	if readAnswer(c.Context()) == "yes" {
		return nil
	}
	return &redoubt.Error{Op: "run", Object: c.CommandPath(), Err: fmt.Errorf("the command was not confirmed: %w", redoubt.ErrState), Hint: "nothing was changed; use --yes to skip the confirmation"}
}

// readAnswer reads a line from the terminal. After Ctrl-C it returns "".
func readAnswer(ctx context.Context) string {
	answer := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(os.Stdin).ReadString('\n') // the end of the input is no consent
		answer <- strings.TrimSpace(line)
	}()
	select {
	case line := <-answer:
		return line
	case <-ctx.Done():
		return ""
	}
}
