package main

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"time"
)

// notApplicable begins the message of a skip that no installation would avoid, such
// as that of a test of allocations under the race detector. CI allows only these.
const notApplicable = "not applicable: "

// result is how a job ended.
type result struct {
	job
	wall    time.Duration
	cpu     time.Duration // of the test and of all processes that it waited for
	logFile string
	failure string // empty if it passed or was skipped
	output  string // of a test that failed
	skipped bool   // as a whole
	skips   []skip // the test itself, or subtests
}

type skip struct{ name, reason string }

// judge decides from a test's verbose output and its exit.
func (r *result) judge(output string, exit error, strict bool) {
	r.skips = parseSkips(output)
	r.skipped = strings.Contains(output, "--- SKIP: "+r.name+" (")
	switch {
	case r.fuzz && fuzzTimeEnded.MatchString(output):
	case exit != nil:
		r.failure = exit.Error()
	case !r.skipped && !strings.Contains(output, "--- PASS: "+r.name+" ("):
		r.failure = "the test did not run"
	case strict:
		for _, s := range r.skips {
			if !strings.HasPrefix(s.reason, notApplicable) {
				r.failure = fmt.Sprintf("%s may not be skipped in CI: %s", s.name, s.reason)
			}
		}
	}
	if r.failure != "" {
		r.output = output
	}
}

var (
	switchLine  = regexp.MustCompile(`^=== (?:RUN|NAME|CONT) +(\S+)`)
	messageLine = regexp.MustCompile(`^ +\S+\.go:\d+: (.*)`)
	testFrame   = regexp.MustCompile(`\w+_test\.go:\d+`)
	skipLine    = regexp.MustCompile(`^ *--- SKIP: (\S+) \(`)

	// The go command sometimes reports the end of -fuzztime as a failure. A real one names an input.
	fuzzTimeEnded = regexp.MustCompile(`(?m)^--- FAIL: \S+ \(.*\)\n +context deadline exceeded$`)
)

// parseSkips returns the skipped tests of verbose output, each with the last message that
// it logged. A message that begins with notApplicable stays, because a cleanup may log after it.
func parseSkips(output string) []skip {
	var skips []skip
	var current string
	lastMessage := map[string]string{}
	for line := range strings.Lines(output) {
		if m := switchLine.FindStringSubmatch(line); m != nil {
			current = m[1]
		} else if m := messageLine.FindStringSubmatch(line); m != nil && !strings.HasPrefix(lastMessage[current], notApplicable) {
			lastMessage[current] = m[1]
		} else if m := skipLine.FindStringSubmatch(line); m != nil {
			skips = append(skips, skip{m[1], cmp.Or(lastMessage[m[1]], "no reason given")})
		}
	}
	return skips
}
