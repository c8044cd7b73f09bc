package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
)

// app is what all commands share: the global flags and where output goes.
type app struct {
	server, socket, identity string
	timeout                  time.Duration
	timeoutGiven             bool
	json, wide               bool
	out, err                 io.Writer
	dialer                   func(ctx context.Context, addr string) (net.Conn, error) // nil: the sockets of this host
	inProcess                *admin.Server                                            // answers instead of a daemon, unless it is nil
	started                  bool                                                     // a command's own code ran: an error is no usage error
	asked                    bool                                                     // a node was asked: it may go on with that
	command                  string                                                   // the command that runs, such as "redoubt failback"
	waitInterval             time.Duration                                            // replaces the constant of this name, unless it is 0
	differs                  bool                                                     // "files diff" has found a difference
	lateNotes                []string                                                 // see echo
	ifNeeded                 bool
	consent                  consent
	effect                   *effect.Record // of a command that changes settings, otherwise nil
}

// runE wraps the code of a command, so that its errors are told apart from
// cobra's about flags and arguments.
func (a *app) runE(fn func(c *cobra.Command, args []string) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		if err := nothingEmpty(c, args); err != nil {
			return err
		}
		a.started, a.command, a.timeoutGiven = true, c.CommandPath(), c.Flags().Changed("timeout")
		if err := a.resolveTimes(c, args); err != nil {
			return err
		}
		if err := fn(c, args); err != nil {
			return err
		}
		for _, note := range a.lateNotes {
			fmt.Fprintln(a.err, note)
		}
		return nil
	}
}

// nothingEmpty refuses empty arguments and flags: they come from a variable that
// is not set, and would mean the latest point, or everything.
func nothingEmpty(c *cobra.Command, args []string) (err error) {
	const hint = "check for an unset shell variable; to use the default, omit the argument or flag"
	for i, s := range args {
		if s == "" {
			return usage(c, hint, "argument %d is empty", i+1)
		}
	}
	c.Flags().Visit(func(f *pflag.Flag) {
		if f.Value.Type() == "string" && f.Value.String() == "" {
			err = usage(c, hint, "--%s is empty", f.Name)
		}
	})
	return err
}

// dial returns a client of the node that the flags name.
func (a *app) dial() (*admin.Client, error) {
	a.asked = true
	return a.connect()
}

// connect is dial for a question that starts nothing at the node.
func (a *app) connect() (*admin.Client, error) {
	if a.inProcess != nil {
		return a.inProcess.Client(), nil
	}
	target := a.server
	if a.socket != "" {
		target = "unix:" + a.socket
	}
	need, err := admin.NeedsIdentity(target)
	if err != nil {
		return nil, err
	}
	var cred *pki.Credentials
	if need {
		if cred, err = pki.Load(a.identity); err != nil {
			return nil, err
		}
	}
	c, err := admin.Dial(target, cred)
	if err == nil && a.dialer != nil {
		c.UseDialer(a.dialer)
	}
	return c, err
}

// ask makes one call and returns its answer, and says what that warns of; long
// calls show that they are under way. On a terminal, it first asks about the call's consequences.
func ask[Req, Resp any](ctx context.Context, a *app, call func(*admin.Client, context.Context, Req) (Resp, error), req Req) (r Resp, _ error) {
	err := a.withConsent(ctx, any(req).(proto.Message), func(ctx context.Context) (err error) {
		r, err = askOnce(ctx, a, call, req)
		return err
	})
	return r, err
}

func askOnce[Req, Resp any](ctx context.Context, a *app, call func(*admin.Client, context.Context, Req) (Resp, error), req Req) (Resp, error) {
	var none Resp
	c, err := a.dial()
	if err != nil {
		return none, err
	}
	defer c.Close()
	limited, cancel := a.limit(ctx, c, req)
	defer cancel()
	stop := a.waitForAnswer(limited, req)
	r, err := call(c, limited, req)
	stop()
	if stalled, ok := errors.AsType[*redoubt.Error](context.Cause(limited)); ok && err != nil {
		err = stalled
	}
	if m, ok := any(r).(proto.Message); ok && err == nil && !a.json {
		escapeLineBreaks(m)
	}
	if w, ok := any(r).(interface{ GetWarnings() []string }); ok && err == nil {
		a.warn(w.GetWarnings())
	}
	return r, because(ctx, c, err)
}

// limit applies --timeout to a call. A failback can take hours, so by default only a standstill ends it.
func (a *app) limit(ctx context.Context, c *admin.Client, request any) (context.Context, context.CancelFunc) {
	if f, ok := request.(*adminv1.FailbackRequest); ok && !a.timeoutGiven && a.timeout > 0 {
		return whileProgressing(ctx, f.Group, a.timeout, c.GetStatus)
	}
	return within(ctx, a.timeout)
}

// within is context.WithTimeout, except that 0 means no limit.
func within(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	if limit <= 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, limit)
}

// query is ask for a call that starts nothing at the node. It prints nothing, and has a limit of its own.
func query[Req, Resp any](ctx context.Context, a *app, limit time.Duration, call func(*admin.Client, context.Context, Req) (*Resp, error), req Req) (*Resp, error) {
	c, err := a.connect()
	if err != nil {
		return nil, err
	}
	defer c.Close()
	ctx, cancel := within(ctx, limit)
	defer cancel()
	return call(c, ctx, req)
}

// lookUp is query for a request whose failure does not matter, because the command itself will
// report the cause. It returns nil in that case.
func lookUp[Req, Resp any](ctx context.Context, a *app, call func(*admin.Client, context.Context, Req) (*Resp, error), req Req) *Resp {
	r, _ := query(ctx, a, 0, call, req)
	return r
}

// show prints a result: as JSON, or by the function text.
func (a *app) show(result any, text func(w io.Writer)) error {
	if a.json {
		return a.printJSON(result)
	}
	text(a.out)
	return nil
}

// askAndShow makes one call and prints its answer: as JSON, or by the function text.
func askAndShow[Req any, Resp proto.Message](ctx context.Context, a *app, call func(*admin.Client, context.Context, Req) (Resp, error), req Req, text func(io.Writer, Resp)) error {
	r, err := ask(ctx, a, call, req)
	if err != nil {
		return err
	}
	return a.show(r, func(w io.Writer) { text(w, r) })
}

// findGroup returns the status of one group.
func (a *app) findGroup(ctx context.Context, group string) (*adminv1.GetStatusResponse, *adminv1.Group, error) {
	st, err := ask(ctx, a, (*admin.Client).GetStatus, &adminv1.GetStatusRequest{Group: group})
	if err != nil {
		return nil, nil, err
	}
	for _, g := range st.Groups {
		if g.Id == group {
			return st, g, nil
		}
	}
	return nil, nil, &redoubt.Error{Op: "find group", Object: group, Err: redoubt.ErrNotFound, Hint: "run redoubt group list to see the available groups"}
}

// args checks the number of arguments against names such as "GROUP" and
// "[ID]", which come last.
func args(names ...string) cobra.PositionalArgs {
	need := 0
	for _, n := range names {
		if !strings.HasPrefix(n, "[") {
			need++
		}
	}
	return func(c *cobra.Command, given []string) error {
		switch {
		case len(given) < need:
			return usage(c, "usage: "+c.UseLine(), "%s is missing", names[len(given)])
		case len(given) > len(names) && hasTimeFlag(c):
			return usage(c, `put a time with spaces in quotes, as in "2026-12-26 06:40"; usage: `+c.UseLine(), "unexpected argument %q", given[len(names)])
		case len(given) > len(names):
			return usage(c, "usage: "+c.UseLine(), "unexpected argument %q", given[len(names)])
		}
		return nil
	}
}

func optional(args []string, i int) string {
	if i < len(args) {
		return args[i]
	}
	return ""
}
