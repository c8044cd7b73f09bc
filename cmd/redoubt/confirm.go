package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/site/calls"
	"github.com/redoubt-dr/redoubt/timeline"
)

// The daemon decides what a call would destroy, and refuses it unless the request accepts that.
// This file only shows the daemon's answer, and sends what the operator has accepted.

// consent is what the operator has accepted so far.
type consent struct {
	yes    bool     // everything, with --yes
	agreed []string // the IDs of the consequences that were confirmed on the terminal
	dryRun bool     // the first changing call is only previewed
}

// severalCalls lists the commands that make an assessed call, although the table in package calls
// does not name them for it. They get --yes, but a dry run is their own business.
var severalCalls = []string{"site apply", "archive restore-settings", "vm protect", "vm release", "job cancel"}

const yesUsage = "accept what this destroys, without a question; without a terminal, the command is otherwise refused"

// errPreviewed ends a dry run.
var errPreviewed = errors.New("the call was only previewed")

// addConfirmations gives the flags --yes and --dry-run to the commands that can destroy something.
func addConfirmations(a *app, root *cobra.Command) {
	names := slices.Clone(severalCalls)
	for _, call := range calls.All() {
		if call.Loss == calls.Assessed && !slices.Contains(names, call.Command) {
			names = append(names, call.Command)
		}
	}
	for _, name := range names {
		c, rest, err := root.Find(strings.Fields(name))
		if err != nil || len(rest) > 0 {
			panic("no command " + name)
		}
		if c.Flag("yes") == nil {
			c.Flags().Bool("yes", false, yesUsage)
		}
		if c.Flag("dry-run") == nil && !slices.Contains(severalCalls, name) {
			c.Flags().BoolVar(&a.consent.dryRun, "dry-run", false, "only show what this would destroy")
		}
		run := c.RunE
		c.RunE = func(c *cobra.Command, args []string) error {
			a.consent.yes, _ = c.Flags().GetBool("yes")
			c.SetContext(a.accepting(c.Context()))
			if err := run(c, args); !errors.Is(err, errPreviewed) {
				return err
			}
			return nil
		}
	}
}

// accepting returns a context whose calls accept what the operator has.
func (a *app) accepting(ctx context.Context) context.Context {
	if a.consent.yes {
		return admin.Accepting(ctx, admin.AcceptAll)
	}
	return admin.Accepting(ctx, a.consent.agreed...)
}

// asks reports whether the operator is to be asked about consequences.
func (a *app) asks() bool { return !a.consent.yes && a.interactive() }

// withConsent makes a call by the function send. On a terminal it asks first, and again if the
// daemon has found further consequences since.
func (a *app) withConsent(ctx context.Context, request proto.Message, send func(context.Context) error) error {
	if err := a.beforeCall(ctx, request); err != nil {
		return err
	}
	for {
		err := send(a.accepting(ctx))
		refusal, ok := errors.AsType[*admin.ConsentError](err)
		if !ok || !a.asks() || len(a.unconfirmed(refusal.Consequences)) == 0 {
			return err
		}
		if err := a.confirm(ctx, refusal.Consequences); err != nil {
			return err
		}
	}
}

// beforeCall shows the consequences of a call, in a dry run or as a question.
func (a *app) beforeCall(ctx context.Context, request proto.Message) error {
	call := calls.Named(calls.MethodOf(request))
	if a.consent.dryRun && !call.ReadOnly {
		r, err := a.previewCall(ctx, request)
		if err == nil {
			err = a.show(r, func(w io.Writer) { printDryRun(w, r.Consequences) })
		}
		if err != nil {
			return err
		}
		return errPreviewed
	}
	if call.Loss != calls.Assessed || !a.asks() {
		return nil
	}
	r, err := a.previewCall(ctx, request)
	if errors.Is(err, redoubt.ErrUnavailable) && ctx.Err() == nil { // A daemon of 0.6.0 would act without a check.
		if _, err := query(ctx, a, a.timeout, (*admin.Client).GetStatus, &adminv1.GetStatusRequest{}); err != nil {
			return err // No daemon answers, so there is nothing to confirm.
		}
		return a.confirm(ctx, notices("cannot determine what this command would destroy: "+errtext.Describe(err)))
	}
	return a.confirm(ctx, r.GetConsequences()) // The call itself reports any other error.
}

// previewCall asks the daemon for the consequences of a call.
func (a *app) previewCall(ctx context.Context, request proto.Message) (*adminv1.PreviewCallResponse, error) {
	return query(ctx, a, a.timeout, (*admin.Client).PreviewCall, admin.PreviewOf(request))
}

// notices returns texts that a command shows in its question, although no call has them as consequences.
func notices(texts ...string) (list []*adminv1.Consequence) {
	for _, text := range texts {
		list = append(list, &adminv1.Consequence{Kind: admin.KindNotice, Text: text})
	}
	return list
}

// unconfirmed leaves out the consequences that the operator has confirmed before.
func (a *app) unconfirmed(list []*adminv1.Consequence) []*adminv1.Consequence {
	return slices.DeleteFunc(slices.Clone(list), func(c *adminv1.Consequence) bool { return slices.Contains(a.consent.agreed, c.Id) })
}

// confirm returns an error unless the operator accepts the consequences. Without a terminal, those
// that need acceptance need --yes.
func (a *app) confirm(ctx context.Context, list []*adminv1.Consequence) error {
	if !a.asks() {
		return admin.RequireAccepted(a.accepting(ctx), "run", a.command, list)
	}
	if list = a.unconfirmed(list); len(list) == 0 {
		return nil
	}
	printConsequences(a.err, list)
	fmt.Fprint(a.err, "Type yes to continue: ")
	if readAnswer(ctx) != "yes" {
		a.asked = false // Nothing has started at the daemon.
		return &redoubt.Error{Op: "run", Object: a.command, Err: fmt.Errorf("the command was not confirmed: %w", redoubt.ErrState), Hint: "nothing was changed; use --yes to skip the confirmation"}
	}
	for _, c := range list {
		if c.Id != "" {
			a.consent.agreed = append(a.consent.agreed, c.Id)
		}
	}
	return nil
}

// printConsequences prints each consequence with its hint, and how long they can be undone.
func printConsequences(w io.Writer, list []*adminv1.Consequence) {
	undo := ""
	for _, c := range list {
		fmt.Fprintf(w, "- %s\n", oneLine(c.Text))
		if c.Hint != "" {
			fmt.Fprintf(w, "  hint: %s\n", oneLine(c.Hint))
		}
		if c.UndoWithin != nil {
			undo = "The change waits for " + timeline.FormatSpan(c.UndoWithin.AsDuration()) + "; until then you can undo this.\n"
		}
	}
	fmt.Fprint(w, undo)
}

// printAcceptance is printConsequences for a dry run: it also says whether a script needs --yes.
func printAcceptance(w io.Writer, list []*adminv1.Consequence) {
	printConsequences(w, list)
	if slices.ContainsFunc(list, (*adminv1.Consequence).GetNeedsAcceptance) {
		fmt.Fprintln(w, "Without a terminal, the command needs --yes.")
	}
}

func printDryRun(w io.Writer, list []*adminv1.Consequence) {
	if len(list) == 0 {
		fmt.Fprintln(w, "this would destroy nothing")
	}
	printAcceptance(w, list)
	fmt.Fprintln(w, "nothing was changed")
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
