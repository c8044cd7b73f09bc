package systest

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"runtime/debug"
	"slices"
	"testing"
)

// programsVariable names a folder with redoubt and redoubtd. scripts/testrun sets it,
// so that the programs are built once for all test processes.
const programsVariable = "REDOUBT_TEST_PROGRAMS"

var binDir = os.Getenv(programsVariable) // read-only once the tests run

// coverDir belongs in an environment that a test builds. Without it, the programs of "make cover" print a warning.
var coverDir = "GOCOVERDIR=" + os.Getenv("GOCOVERDIR")

func TestMain(m *testing.M) {
	flag.Parse()
	if err := runTests(m); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// runTests reports failures of the set-up. The testing package takes the exit code from m.Run.
func runTests(m *testing.M) error {
	if binDir == "" {
		dir, err := os.MkdirTemp("", "redoubt-bin")
		if err != nil {
			return err
		}
		defer os.RemoveAll(dir)
		if err := buildPrograms(dir, nil); err != nil {
			return err
		}
		binDir = dir
	}
	m.Run()
	printVerdicts()
	return nil
}

// buildPrograms builds redoubt and redoubtd into dir, with the race detector if this test has it.
func buildPrograms(dir string, env []string, flags ...string) error {
	args := append([]string{"build", "-trimpath", "-ldflags=-s -w", "-o", dir}, flags...)
	if info, ok := debug.ReadBuildInfo(); ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		args = append(args, "-race")
	}
	cmd := exec.Command("go", append(args, "../cmd/redoubt", "../cmd/redoubtd")...)
	cmd.Env = append(os.Environ(), env...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build the programs: %w\n%s", err, out)
	}
	return nil
}
