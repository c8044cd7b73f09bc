package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"
)

// testTimeout ends a test that hangs, with the stacks of its goroutines.
const testTimeout = 20 * time.Minute

// systemdVariable matches what a container or a CI service inherits from systemd. The daemons of
// a test would take it for their own service manager.
var systemdVariable = regexp.MustCompile(`^(NOTIFY_SOCKET|INVOCATION_ID|JOURNAL_STREAM|WATCHDOG_\w+|LISTEN_\w+)=`)

// runner starts test processes. Its run method may be called concurrently.
type runner struct {
	dir       string // absolute; test binaries and logs, kept between runs
	tempDir   string // the programs, and what tests build for each other in this run
	scratch   string // a TMPDIR for tests, because one that is stopped cannot remove its files
	module    string
	binaries  map[binary]string
	seed      string
	fuzzTime  time.Duration
	strict    bool
	cover     bool // build with -cover, and collect the counters
	ownMounts bool
}

type binary struct {
	pkg  string
	race bool
}

// newRunner prepares a run in the current folder. The caller calls close afterwards.
func newRunner(ctx context.Context, seed string, strict bool) (*runner, error) {
	dir, err := filepath.Abs(workDir)
	if err != nil {
		return nil, err
	}
	module, err := exec.CommandContext(ctx, "go", "list", "-m").Output()
	if err != nil {
		return nil, fmt.Errorf("go list -m: %w", err)
	}
	r := &runner{dir: dir, module: strings.TrimSpace(string(module)), binaries: map[binary]string{}, seed: seed, strict: strict}
	probe := exec.CommandContext(ctx, "go", "version")
	probe.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	r.ownMounts = probe.Run() == nil
	if r.tempDir, err = os.MkdirTemp("", "redoubt-bin"); err != nil {
		return nil, err
	}
	// The name is short, because sockets lie below it. Tests run programs as other users.
	if r.scratch, err = os.MkdirTemp("", ""); err != nil {
		return nil, err
	}
	return r, os.Chmod(r.scratch, 0o777|os.ModeSticky)
}

func (r *runner) close() {
	_ = os.RemoveAll(r.tempDir)
	_ = os.RemoveAll(r.scratch)
}

// run runs one test, and leaves its output in a file below r.dir.
func (r *runner) run(ctx context.Context, j job) result {
	folder := variant(j.race)
	if j.fuzz {
		folder = "fuzz"
	}
	res := result{job: j, logFile: filepath.Join(r.dir, folder, "logs", j.pkg, j.name+".log")}
	err := r.execute(ctx, &res)
	output, readErr := os.ReadFile(res.logFile)
	res.judge(string(output), errors.Join(err, readErr), r.strict)
	return res
}

// command returns the command of a job, to be run in the folder of its package.
func (r *runner) command(ctx context.Context, j job) *exec.Cmd {
	name := "^" + strings.ReplaceAll(regexp.QuoteMeta(j.name), "/", "$/^") + "$"
	if j.fuzz {
		// Only the go command instruments a package for fuzzing. One worker leaves the other cores
		// to other jobs, and minimising an input that is merely new must not take the whole time.
		return exec.CommandContext(ctx, "go", "test", "-trimpath", "-vet=off", "-v", "-run=^$", "-fuzz="+name,
			"-fuzztime="+r.fuzzTime.String(), "-fuzzminimizetime=1s", "-parallel=1")
	}
	args := []string{
		"-test.run=" + name, "-test.v", "-test.paniconexit0",
		"-test.timeout=" + cmp.Or(j.group.timeout, testTimeout).String(), fmt.Sprint("-test.short=", j.short),
	}
	return exec.CommandContext(ctx, r.binaries[binary{j.pkg, j.race}], append(args, j.group.args...)...)
}

func (r *runner) execute(ctx context.Context, res *result) (err error) {
	if err := os.MkdirAll(filepath.Dir(res.logFile), 0o755); err != nil {
		return err
	}
	// A file, because a pipe would keep us waiting for a process that the test leaked.
	logFile, err := os.Create(res.logFile)
	if err != nil {
		return err
	}
	defer logFile.Close()
	cmd := r.command(ctx, res.job)
	cmd.Dir, cmd.Stdout, cmd.Stderr = res.pkg, logFile, logFile
	cmd.Env = append(slices.DeleteFunc(cmd.Environ(), systemdVariable.MatchString), "REDOUBT_SEED="+r.seed, "REDOUBT_TEST_PROGRAMS="+r.programs(res.race),
		"GORACE=atexit_sleep_ms=50 "+os.Getenv("GORACE"))
	if res.group.tier == platform || res.group.tier == long { // Their files are large. Others need short paths for their sockets.
		cmd.Env = append(cmd.Env, "TMPDIR="+r.scratch)
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if r.ownMounts {
		// A test that makes a mount namespace copies all mounts that it sees, and would keep
		// those of other tests busy.
		cmd.SysProcAttr.Unshareflags = syscall.CLONE_NEWNS
	}
	if r.cover {
		collect, coverErr := r.countCoverage(cmd, res.pkg)
		if coverErr != nil {
			return coverErr
		}
		defer func() { err = errors.Join(err, collect()) }()
	}
	start := time.Now()
	err = cmd.Run()
	res.wall = time.Since(start)
	if s := cmd.ProcessState; s != nil {
		res.cpu = s.UserTime() + s.SystemTime()
		_ = syscall.Kill(-s.Pid(), syscall.SIGKILL) // what the test left running, if anything
	}
	return err
}
