package site

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/site/calls"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// CommandError is a redoubt command that failed: what it was and what it said.
type CommandError struct {
	Args   []string
	Stderr string
	Err    error
}

// Error returns the command line and its messages.
func (e *CommandError) Error() string {
	return fmt.Sprintf("redoubt %s: %v: %s", strings.Join(e.Args, " "), e.Err, strings.TrimSpace(e.Stderr))
}

// Unwrap returns the cause: an *exec.ExitError as a rule.
func (e *CommandError) Unwrap() error { return e.Err }

// Run runs redoubt with these arguments and returns what it prints. If ctx accepts everything (see
// admin.Accepting), a command that can destroy something gets --yes, here and in Call.
func (s *Site) Run(ctx context.Context, args ...string) (string, error) {
	b, err := s.output(ctx, args...)
	return string(b), err
}

// run runs redoubt and drops what it prints.
func (s *Site) run(ctx context.Context, args ...string) error {
	_, err := s.output(ctx, args...)
	return err
}

func (s *Site) output(ctx context.Context, args ...string) ([]byte, error) {
	program := filepath.Join(s.BinDir, "redoubt")
	args = WithYes(ctx, program, args)
	cmd := exec.CommandContext(ctx, program, args...)
	var out, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &stderr
	if err := cmd.Run(); err != nil {
		return nil, &CommandError{Args: args, Stderr: stderr.String(), Err: errors.Join(ctx.Err(), err)}
	}
	return out.Bytes(), nil
}

// WithYes adds --yes to args if ctx accepts everything, and they name a command that can destroy
// something. program may be of an earlier release, whose command lacks the flag.
func WithYes(ctx context.Context, program string, args []string) []string {
	if slices.Contains(admin.Accepted(ctx), admin.AcceptAll) && takesYes(ctx, program, args) {
		return append(slices.Clone(args), "--yes")
	}
	return args
}

func takesYes(ctx context.Context, program string, args []string) bool {
	line := " " + strings.Join(args, " ") + " "
	for _, call := range calls.All() {
		if call.Loss == calls.Assessed && strings.Contains(line, " "+call.Command+" ") {
			help, _ := exec.CommandContext(ctx, program, append(slices.Clone(args), "--help")...).Output() // The command itself reports an error.
			return bytes.Contains(help, []byte("  --yes  "))
		}
	}
	return false
}

// Call runs `redoubt --json ARGS` against a node and reads its answer into
// out, which may be nil.
func (s *Site) Call(ctx context.Context, n *Node, out proto.Message, args ...string) error {
	args = append([]string{"--json", "--socket", n.AdminSocket()}, args...)
	b, err := s.output(ctx, args...)
	if err != nil || out == nil {
		return err
	}
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(b, out); err != nil {
		return fmt.Errorf("redoubt %s: cannot decode the JSON output: %w\n%.300s", strings.Join(args, " "), err, b)
	}
	return nil
}

// statusTimeout bounds the wait for a daemon that hangs.
const statusTimeout = 30 * time.Second

// Status returns what a node knows of the group. It uses the admin RPC, because it
// is polled, and starting redoubt costs more than the answer.
func (s *Site) Status(ctx context.Context, n *Node) (*adminv1.GetStatusResponse, *adminv1.Group, error) {
	c, err := admin.Dial("unix:"+n.AdminSocket(), nil)
	if err != nil {
		return nil, nil, err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	st, err := c.GetStatus(ctx, &adminv1.GetStatusRequest{})
	if err != nil {
		return nil, nil, err
	}
	for _, g := range st.Groups {
		if g.Id == s.Group {
			return st, g, nil
		}
	}
	return st, nil, fmt.Errorf("%s does not list the group %s", n.Name, s.Group)
}

// Wait asks a node for its status until ok accepts it; the group is nil while
// the node does not know it. A status that may be out of date is skipped. The error after the
// patience is over names what was waited for, and the last reason.
func (s *Site) Wait(ctx context.Context, n *Node, patience time.Duration, what string,
	ok func(*adminv1.GetStatusResponse, *adminv1.Group) error) (*adminv1.Group, error) {
	deadline := time.Now().Add(patience)
	for {
		st, g, err := s.Status(ctx, n)
		if CatchingUp(st) {
			err = fmt.Errorf("%s is catching up with the other nodes", n.Name)
		} else if err == nil || g == nil && st != nil {
			if err = ok(st, g); err == nil {
				return g, nil
			}
		}
		if dead := n.Check(); dead != nil {
			return nil, dead
		}
		if ctx.Err() != nil || time.Now().After(deadline) {
			return nil, fmt.Errorf("timed out after %s waiting for %s: %w", patience, what, errors.Join(ctx.Err(), err))
		}
		_ = uptime.Sleep(ctx, 100*time.Millisecond) // the operator's view can only be polled
	}
}

// CatchingUp reports whether a node warns that its status may be out of date.
func CatchingUp(st *adminv1.GetStatusResponse) bool {
	return slices.ContainsFunc(st.GetNode().GetHealth().GetReasons(), func(r *adminv1.HealthReason) bool { return r.GetCode() == health.CatchingUp.Code })
}

// AnyTarget returns a target whose process runs.
func (s *Site) AnyTarget() (*Node, error) {
	for _, t := range s.Targets {
		if t.Alive() {
			return t, nil
		}
	}
	return nil, errors.New("no node is running")
}

// Node returns the node of this name.
func (s *Site) Node(name string) (*Node, error) {
	for _, n := range s.Nodes() {
		if n.Name == name {
			return n, nil
		}
	}
	return nil, fmt.Errorf("no node %q", name)
}
