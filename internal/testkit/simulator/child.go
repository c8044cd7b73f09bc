package simulator

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// Runner starts runs as child processes.
type Runner struct {
	// Program is the command line of a test that calls RunJob.
	Program []string
	// Theme restricts the faults that are drawn to one category of draw.go, unless it is empty.
	Theme string

	noMounts atomic.Bool // this user may not have a mount namespace
}

// Outcome is the result of one run.
type Outcome struct {
	Seed    uint64
	Steps   []string
	Counted []string // what has happened that not every run achieves
	Kind    string   // of the failure; empty if the run passed
	Message string
	CPU     time.Duration
	Log     string // what the daemons logged and the commands printed
}

// Run runs the steps, or draws them from the seed if steps is nil. An error means that the run
// could not be carried out, or that ctx ended.
func (r *Runner) Run(ctx context.Context, seed uint64, steps []string) (_ Outcome, err error) {
	if r.Theme != "" && r.Theme != LoneOperator && themeNamed(r.Theme).moves == nil {
		return Outcome{}, fmt.Errorf("there is no category %q; see themes in draw.go", r.Theme)
	}
	dir, err := os.MkdirTemp("/dev/shm", "redoubt-sim-")
	if err != nil {
		if dir, err = os.MkdirTemp("", "redoubt-sim-"); err != nil {
			return Outcome{}, err
		}
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	j := job{Seed: seed, Steps: steps, Theme: r.Theme, Mounts: !r.noMounts.Load()}
	text, err := json.Marshal(j)
	if err != nil {
		return Outcome{}, err
	}
	var stdout, stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, r.Program[0], r.Program[1:]...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, &stdout, &stderr
	// One thread makes runs cheaper and more repeatable; a hunt uses the cores for several runs.
	// The post-quantum key exchange would double the cost of the many TLS handshakes.
	cmd.Env = append(os.Environ(), jobVariable+"="+string(text), "TMPDIR="+dir, "GOMAXPROCS=1", "GODEBUG=tlsmlkem=0", "GOGC="+cmp.Or(os.Getenv("GOGC"), "200"))
	cmd.SysProcAttr = processAttributes(j.Mounts)
	runErr := cmd.Run()
	if ctx.Err() != nil {
		return Outcome{}, ctx.Err()
	}
	if j.Mounts && (cmd.ProcessState == nil || strings.Contains(stdout.String(), noMountsLine)) {
		r.noMounts.Store(true)
		return r.Run(ctx, seed, steps)
	}
	if cmd.ProcessState == nil {
		return Outcome{}, runErr
	}
	o := parseReport(stdout.String(), stderr.String(), runErr)
	o.Seed, o.CPU, o.Log = seed, cmd.ProcessState.UserTime()+cmd.ProcessState.SystemTime(), stderr.String()
	return o, nil
}

// processAttributes puts a child into namespaces in which it can mount a tmpfs without being root.
func processAttributes(mounts bool) *syscall.SysProcAttr {
	attr := &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if mounts {
		attr.Cloneflags = syscall.CLONE_NEWUSER | syscall.CLONE_NEWNS
		attr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
	}
	return attr
}

func parseReport(stdout, stderr string, exit error) (o Outcome) {
	report, failure, failed := strings.Cut(stdout, failurePrefix)
	for line := range strings.Lines(report) {
		if step, ok := strings.CutPrefix(line, stepPrefix); ok {
			o.Steps = append(o.Steps, strings.TrimSpace(step))
		} else if what, ok := strings.CutPrefix(line, countPrefix); ok {
			o.Counted = append(o.Counted, strings.TrimSpace(what))
		}
	}
	switch {
	case failed:
		o.Kind, o.Message, _ = strings.Cut(strings.TrimSpace(failure), ": ")
	case exit != nil || !strings.HasSuffix(report, passedLine+"\n"):
		trace := stderr[max(0, strings.Index(stderr, "\npanic: "), strings.Index(stderr, "\nfatal error: ")):]
		o.Kind, o.Message = "panic", fmt.Sprintf("%v\n%s", exit, trace[:min(len(trace), 4000)])
	}
	return o
}

// String describes a failure, with the steps in the form that ParseSteps reads.
func (o Outcome) String() string {
	return fmt.Sprintf("seed %d: %s: %s\nsteps:\n\t%s\n", o.Seed, o.Kind, o.Message, strings.Join(o.Steps, "\n\t"))
}

// Save writes the steps and the log into dir, as SEED.steps and SEED.log. A race may not happen
// again in a replay, so the log can be the only evidence.
func (o Outcome) Save(dir string) error {
	path := filepath.Join(dir, fmt.Sprint(o.Seed))
	steps := fmt.Sprintf("# %s\n%s\n", strings.ReplaceAll(o.Kind+": "+o.Message, "\n", "\n# "), strings.Join(o.Steps, "\n"))
	return errors.Join(os.MkdirAll(dir, 0o750), os.WriteFile(path+".steps", []byte(steps), 0o600), os.WriteFile(path+".log", []byte(o.Log), 0o600))
}

// ParseSteps reads steps that are separated by line breaks or semicolons. A line that begins with
// # is a comment.
func ParseSteps(text string) (steps []string) {
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		for step := range strings.SplitSeq(line, ";") {
			if step = strings.TrimSpace(step); step != "" {
				steps = append(steps, step)
			}
		}
	}
	return steps
}
