package systest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// Each test here builds Redoubt with one mistake from breakages and runs another test
// against it. That test must fail, with the assertion that guards against the mistake.

// wrongContent is the failure of bed.judge.
const wrongContent = `disk \w+ at \d+:\d+: `

func TestBrokenReceipt(t *testing.T) {
	detection{test: "TestUnplannedFailovers", flags: "-judge.rounds=20", failure: `the receipt has \d+ writes .*; the model \d+`}.check(t, "receipt")
}

func TestBrokenOrphans(t *testing.T) {
	detection{test: "TestUnplannedFailovers", flags: "-judge.rounds=20", failure: `bytes were shipped back, \d+ differ|` + wrongContent}.check(t, "orphans")
}

func TestBrokenWhole(t *testing.T) {
	detection{test: "TestBytesOnTheWire", flags: "-test.failfast", failure: `bytes went over the wire, \d+ differ: more than`}.check(t, "whole")
}

func TestBrokenChecksum(t *testing.T) {
	detection{test: "TestResyncUsesOnlyCurrentChecksums", failure: `disk \w+ at \S+: source \w+, secondary \w+`}.check(t, "checksum")
}

func TestBrokenFence(t *testing.T) {
	detection{test: "TestSplitBrain", failure: `a client of the old source still writes|a write to disk \w+: <nil>, want EPERM`}.check(t, "fence")
}

func TestBrokenStaleInDatabases(t *testing.T) {
	detection{test: "TestDatabases", flags: "-judge.rounds=40", failure: `has \d+ transactions, \d+ were answered`}.check(t, "stale")
}

func TestBrokenStaleInChaos(t *testing.T) {
	detection{test: "TestChaos", failure: `it has CHANGED`}.check(t, "stale")
}

func TestBrokenStop(t *testing.T) {
	detection{test: "TestPlannedFailoverCalledOff", failure: `a write to disk \w+: <nil>, want EPERM`}.check(t, "stop")
}

func TestBrokenEarly(t *testing.T) {
	detection{test: "TestCommitSurvivesKillsAtEachStep", env: "REDOUBT_STEPS=target.delta.stored", failure: `the source was told that LSN \d+ is safe`}.check(t, "early")
}

func TestBrokenLock(t *testing.T) {
	detection{test: "TestImageHasOneWriter", failure: `QEMU starts on a protected image`}.check(t, "lock")
}

func TestBrokenMirror(t *testing.T) {
	detection{test: "TestMoveSurvivesKills", flags: "-test.failfast", failure: `lacks writes: .*Content mismatch`}.check(t, "mirror")
}

func TestBrokenSpool(t *testing.T) {
	// The source copies the lost writes again, and the copies take LSNs that no client was given.
	detection{test: "TestRelayFaults", failure: `the source's head is \+\d+ LSNs from what was answered|epoch \d+, gaps \[`}.check(t, "spool")
}

// detection is a test that must fail for a broken build.
type detection struct {
	test       string
	flags, env string // separated by spaces
	failure    string // a regular expression for the message of the expected assertion
}

func (d detection) check(t *testing.T, breakage string) {
	dir := t.TempDir()
	overlay, err := breakages[breakage].overlay(dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := buildPrograms(dir, nil, "-overlay", overlay); err != nil {
		t.Fatal(err)
	}
	args := append(strings.Fields(d.flags), "-test.v", "-test.run=^"+d.test+"$", fmt.Sprint("-judge.seed=", newSeed(t)))
	cmd := exec.CommandContext(t.Context(), os.Args[0], args...)
	cmd.Env = append(append(os.Environ(), programsVariable+"="+dir), strings.Fields(d.env)...)
	out, exit := cmd.CombinedOutput()
	if exit == nil && strings.Contains(string(out), "--- SKIP: "+d.test+" ") {
		t.Skipf("%s is skipped on this host:\n%s", d.test, out)
	}
	message, err := d.find(string(out), exit)
	if err != nil {
		t.Fatalf("the broken build %q is not detected: %v\n%s", breakage, err, out)
	}
	verdict(t, "%s detects the broken build %q: %s", d.test, breakage, message)
}

// find returns the line of the expected assertion in the output of a test that failed.
func (d detection) find(output string, exit error) (string, error) {
	if exit == nil {
		return "", errors.New("the test passed")
	}
	message := regexp.MustCompile(`(?m)^ +\w+_test\.go:\d+: .*(?:` + d.failure + `).*`).FindString(output)
	if message == "" || !strings.Contains(output, "--- FAIL: "+d.test+" ") {
		return "", fmt.Errorf("the test failed, but not with %q", d.failure)
	}
	return strings.TrimSpace(message), nil
}

// CI runs only some broken builds, so this tells at once when a change removes the line that one replaces.
func TestEveryBreakageApplies(t *testing.T) {
	for name, b := range breakages {
		if _, err := b.overlay(t.TempDir()); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestOnlyTheExpectedFailureIsADetection(t *testing.T) {
	d := detection{test: "TestX", failure: `it has CHANGED`}
	failed := errors.New("exit status 1")
	const assertion, end = "    x_test.go:7: point 1:5: it has CHANGED\n", "--- FAIL: TestX (1.00s)\n"
	for name, c := range map[string]struct {
		output   string
		exit     error
		detected bool
	}{
		"the assertion":             {assertion + end, failed, true},
		"a pass":                    {assertion + "--- PASS: TestX (1.00s)\n", nil, false},
		"a wait that timed out":     {"    x_test.go:9: timed out after 45s waiting for the first copy\n" + end, failed, false},
		"the test binary timed out": {"panic: test timed out after 10m0s\n", failed, false},
		"the text in a daemon log":  {"    x_test.go:9: ---- t1\n        msg=\"it has CHANGED\"\n" + end, failed, false},
	} {
		if _, err := d.find(c.output, c.exit); (err == nil) != c.detected {
			t.Errorf("%s: detected is %v, want %v", name, err == nil, c.detected)
		}
	}
}
