package service

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/hook"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/plan"
)

// keptOutput is how much of a script's output is kept, in bytes.
const keptOutput = 4 << 10

// scripts runs scripts of this node for recovery plans. A step is run by one caller at a
// time: one that takes it over waits until what the last one started has ended.
type scripts struct {
	node Node

	mu   sync.Mutex
	busy map[string]chan struct{}
}

// enter waits for its turn; leave ends it.
func (p *scripts) enter(ctx context.Context, step string) (leave func(), err error) {
	for {
		p.mu.Lock()
		ch, busy := p.busy[step]
		if !busy {
			if p.busy == nil {
				p.busy = map[string]chan struct{}{}
			}
			mine := make(chan struct{})
			p.busy[step] = mine
			p.mu.Unlock()
			return func() {
				p.mu.Lock()
				delete(p.busy, step)
				p.mu.Unlock()
				close(mine)
			}, nil
		}
		p.mu.Unlock()
		select {
		case <-ch:
		case <-ctx.Done():
			return nil, &redoubt.Error{Op: "run the script of step", Object: step, Err: fmt.Errorf("an earlier attempt is still running: %w: %w", context.Cause(ctx), redoubt.ErrUnavailable)}
		}
	}
}

// scripts returns the folder of this node's scripts.
func (s *scripts) scripts() (hook.Dir, error) {
	if d := s.node.Scripts; d != "" {
		return hook.Dir(d), nil
	}
	return "", &redoubt.Error{Op: "run a script on", Object: s.node.Name, Err: fmt.Errorf("no script directory is configured on this machine: %w", redoubt.ErrState), Hint: "set scripts: DIR in that machine's redoubtd.yaml"}
}

// runScript runs a script of this node. Output is returned also with an error.
func (s *scripts) runScript(ctx context.Context, c plan.Script) (plan.Output, error) {
	dir, err := s.scripts()
	if err != nil {
		return plan.Output{}, err
	}
	leave, err := s.enter(ctx, c.Run+" "+c.Step)
	if err != nil {
		return plan.Output{}, err
	}
	defer leave()
	script, err := dir.Find(c.Name)
	if err != nil {
		return plan.Output{}, err
	}
	r, err := script.Run(ctx, hook.Job{Args: c.Args, Env: c.Env, Time: c.Limit, Output: keptOutput, Leave: c.Leave})
	return plan.Output{Tail: r.Output.Tail, Bytes: r.Output.Bytes, Digest: r.Output.Digest[:]}, err
}

// RunPlanScript runs a script of this node for a master target that carries a run out.
func (s *scripts) RunPlanScript(ctx context.Context, r *adminv1.RunPlanScriptRequest) (*adminv1.RunPlanScriptResponse, error) {
	if p, _ := admin.PeerFrom(ctx); !p.Local && p.Role != pki.RoleTarget {
		return nil, &redoubt.Error{Op: "authorise", Object: p.String(), Err: fmt.Errorf("only a recovery plan may run scripts: %w", redoubt.ErrDenied), Hint: "add the script to a plan, and start the plan with redoubt plan run"}
	}
	for _, kv := range r.GetEnv() {
		if err := checkVariable(kv); err != nil {
			return nil, err
		}
	}
	out, err := s.runScript(ctx, plan.Script{Run: r.GetRun(), Step: r.GetStep(), Name: r.GetScript(), Args: r.GetArgs(), Env: r.GetEnv(),
		Limit: r.GetLimit().AsDuration(), Leave: r.GetLeave()})
	return &adminv1.RunPlanScriptResponse{Output: out.Tail, OutputBytes: out.Bytes, OutputSha256: out.Digest, Error: errorText(err), Hint: redoubt.Hint(err)}, nil
}

// checkVariable refuses what package plan never sets. Any other name could have
// the script do what no operator has approved: BASH_ENV, LD_PRELOAD, PATH.
func checkVariable(kv string) error {
	name, value, ok := strings.Cut(kv, "=")
	own := ok && strings.HasPrefix(name, "REDOUBT_") && strings.Trim(name, "ABCDEFGHIJKLMNOPQRSTUVWXYZ_") == ""
	if !own || strings.Contains(value, "\x00") {
		return &redoubt.Error{Op: "run a script with the environment variable", Object: strconv.Quote(name), Err: redoubt.ErrDenied, Hint: "docs/guides/recovery-plans.md lists the allowed variables; run the same version of Redoubt on all nodes"}
	}
	return nil
}

// maxCheckedScripts bounds one question.
const maxCheckedScripts = 1024

// CheckPlanScripts says which scripts this node can run.
func (s *scripts) CheckPlanScripts(_ context.Context, r *adminv1.CheckPlanScriptsRequest) (*adminv1.CheckPlanScriptsResponse, error) {
	if len(r.GetScripts()) > maxCheckedScripts {
		return nil, &redoubt.Error{Op: "check scripts", Err: redoubt.ErrInvalid, Hint: fmt.Sprintf("check at most %d scripts per request", maxCheckedScripts)}
	}
	out := &adminv1.CheckPlanScriptsResponse{}
	for _, err := range s.checkScripts(r.GetScripts()) {
		out.Errors, out.Hints = append(out.Errors, errorText(err)), append(out.Hints, redoubt.Hint(err))
	}
	return out, nil
}

// checkScripts returns what is wrong with each script of this node.
func (s *scripts) checkScripts(names []string) []error {
	out := make([]error, len(names))
	dir, err := s.scripts()
	for i, n := range names {
		if out[i] = err; err == nil {
			_, out[i] = dir.Find(n)
		}
	}
	return out
}

// askScripts bounds the question to one node.
const askScripts = 10 * time.Second

// askAbout returns what is wrong with each of the scripts on a node or host.
func (s *scripts) askAbout(ctx context.Context, p *peers, node redoubt.NodeID, names []string) ([]error, error) {
	if node == redoubt.NodeID(s.node.Name) {
		return s.checkScripts(names), nil
	}
	r, err := callDaemon(ctx, p, node, askScripts, client.CheckPlanScripts, &adminv1.CheckPlanScriptsRequest{Scripts: names})
	if err != nil {
		return nil, err
	}
	if len(r.Errors) != len(names) || len(r.Hints) != len(names) {
		return nil, &redoubt.Error{Op: "check the scripts on", Object: string(node), Err: redoubt.ErrVersion}
	}
	out := make([]error, len(names))
	for i, msg := range r.Errors {
		if msg != "" {
			out[i] = &redoubt.Error{Op: "use script", Object: names[i], Err: errors.New(msg), Hint: r.Hints[i]}
		}
	}
	return out, nil
}
