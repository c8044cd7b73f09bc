package main

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/redoubt-dr/redoubt/internal/testkit/simulator"
)

// The simulator starts from here because it runs the code of this command, which no other package
// can import. "make simulate" sets these flags.
var (
	simMinutes  = flag.Float64("sim.minutes", 0, "simulate for so long, on all cores, instead of the fixed seeds")
	simSeed     = flag.Uint64("sim.seed", 0, "the first seed; 0 draws one")
	simBroken   = flag.String("sim.broken", "", "disable this fix, and expect a failure")
	simReplay   = flag.String("sim.replay", "", "take the steps in this file, and show all logs")
	simOnly     = flag.String("sim.only", "", "draw faults from this category only")
	simFailures = flag.Int("sim.failures", 1, "stop after so many failures")
	simFolder   = flag.String("sim.folder", defaultFolder(), "where to save the steps and logs of failures")
	simShrink   = flag.Duration("sim.shrink", 5*time.Minute, "how long to shrink each failure")
)

func defaultFolder() string {
	dir, _ := os.Getwd() // without it, the path is relative
	return filepath.Join(dir, "../../bin/simulate")
}

// fixedSeeds returns the runs of TestSimulator. Each takes about ten CPU seconds.
func fixedSeeds() []uint64 {
	if testing.Short() {
		return []uint64{1, 4} // the second uses snapshot capture
	}
	return []uint64{1, 2, 3, 4, 5, 6, 7, 8, 9, 10}
}

func TestSimulator(t *testing.T) {
	simulator.RunJob(t, runAsOperator) // returns unless this process is a child of the test
	runner := newRunner(t, *simBroken)
	switch {
	case *simReplay != "":
		fmt.Print(replay(t, runner, *simReplay))
	case *simMinutes > 0:
		hunt(t, runner)
	default:
		for _, seed := range fixedSeeds() {
			t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { simulate(t, runner, seed, nil) })
		}
	}
}

// TestSimulatorRegressions replays what the simulator has found before.
func TestSimulatorRegressions(t *testing.T) {
	files, err := filepath.Glob("testdata/simulator/*.steps")
	if err != nil || len(files) == 0 {
		t.Fatalf("no lists of steps: %v", err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) { replay(t, newRunner(t, *simBroken), file) })
	}
}

// TestLoneOperator has one operator make every changing call on a site with approvers. The seeds cover a host
// with and without remote management, a branch, and a retention lock.
func TestLoneOperator(t *testing.T) {
	runner := newRunner(t, *simBroken)
	runner.Theme = simulator.LoneOperator
	for _, seed := range []uint64{1, 2, 3} {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { simulate(t, runner, seed, nil) })
	}
}

// allCommands returns the names of the commands that do something, such as "failover commit".
func allCommands() (commands []string) {
	var visit func(c *cobra.Command)
	visit = func(c *cobra.Command) {
		if _, rest, _ := c.Root().Find([]string{"debug", c.Name()}); c.Hidden && len(rest) == 0 {
			return // the former spelling of a debug command
		}
		if onlyHoldsOthers := c.HasSubCommands() && c.Use == c.Name() && !c.HasLocalFlags(); c.HasParent() && !onlyHoldsOthers {
			commands = append(commands, strings.TrimPrefix(c.CommandPath(), "redoubt "))
		}
		for _, sub := range c.Commands() {
			visit(sub)
		}
	}
	visit(newRoot(&app{}))
	return commands
}

func TestSimulatorKnowsEveryCommand(t *testing.T) {
	for _, problem := range simulator.CheckCoverage(allCommands()) {
		t.Error(problem)
	}
}

// runAsOperator implements simulator.Command.
func runAsOperator(ctx context.Context, dial func(context.Context, string) (net.Conn, error), args []string, yes bool, output *bytes.Buffer) int {
	if c, _, err := newRoot(&app{}).Find(args); yes && err == nil && c.Flag("yes") != nil {
		args = append(args, "--yes")
	}
	return runInSimulator(ctx, dial, args, output)
}

func runInSimulator(ctx context.Context, dial func(context.Context, string) (net.Conn, error), args []string, output *bytes.Buffer) int {
	a := &app{out: output, err: output, dialer: dial}
	root := newRoot(a)
	root.SetArgs(args)
	return a.finish(ctx, root.ExecuteContext(ctx))
}

func newRunner(t *testing.T, broken string) *simulator.Runner {
	program, err := os.Executable()
	if broken != "" {
		program, err = simulator.BuildBroken(t.Context(), "../..", "./cmd/redoubt", broken, t.TempDir())
	}
	if err != nil {
		t.Fatal(err)
	}
	return &simulator.Runner{Program: []string{program, "-test.run=^TestSimulator$", "-test.timeout=0"}, Theme: *simOnly}
}

func replay(t *testing.T, runner *simulator.Runner, file string) (log string) {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return simulate(t, runner, *simSeed, simulator.ParseSteps(string(text)))
}

// simulate makes one run, and fails for any failure. A seed does not fix the interleaving of
// goroutines, so a replay may pass, and the saved log can be the only evidence of a race.
func simulate(t *testing.T, runner *simulator.Runner, seed uint64, steps []string) (log string) {
	o, err := runner.Run(t.Context(), seed, steps)
	if err != nil {
		t.Fatal(err)
	}
	if o.Kind != "" {
		dir := filepath.Join(*simFolder, t.Name())
		t.Errorf("%vthe steps and the log are in %s; to repeat them: make simulate SEED=%d REPLAY=FILE", o, dir, seed)
		if err := o.Save(dir); err != nil {
			t.Error(err)
		}
	}
	return o.Log
}

func hunt(t *testing.T, runner *simulator.Runner) {
	h := simulator.Hunt{Runner: runner, FirstSeed: *simSeed, Time: time.Duration(*simMinutes * float64(time.Minute)),
		Workers: runtime.GOMAXPROCS(0), Failures: *simFailures, Shrinking: *simShrink, Output: os.Stdout, Folder: *simFolder}
	if h.FirstSeed == 0 {
		h.FirstSeed = 1 + rand.Uint64N(1e12)
	}
	if *simBroken != "" {
		h.Control = newRunner(t, "")
	}
	switch failures, err := h.Run(t.Context()); {
	case err != nil:
		t.Fatal(err)
	case *simBroken != "" && len(failures) == 0:
		t.Errorf("the broken build %s was not detected", *simBroken)
	case *simBroken == "" && len(failures) > 0:
		t.Errorf("%d runs failed; their steps and logs are in %s. To repeat one: make simulate REPLAY=FILE", len(failures), h.Folder)
	}
}
