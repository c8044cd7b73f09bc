package simulator

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redoubt-dr/redoubt/internal/base/vfs"
	"github.com/redoubt-dr/redoubt/internal/testkit/simulator/memnet"
)

// jobVariable is the environment variable by which a hunt gives a child process its job.
const jobVariable = "REDOUBT_SIMULATOR_JOB"

// job is one run.
type job struct {
	Seed   uint64
	Steps  []string // nil: draw them
	Theme  string   // the only optional theme to draw from; empty: any
	Mounts bool     // the process has a mount namespace of its own
}

// A child process reports on standard output, in lines that begin with these words. It reports a
// step before it takes it, so that the list is complete even after a panic.
const (
	stepPrefix    = "step: "
	countPrefix   = "count: "   // TEXT: something has happened that a hunt counts
	failurePrefix = "failure: " // KIND: TEXT, to the end of the output
	passedLine    = "passed"
	noMountsLine  = "cannot mount"
)

// withRelay is the first step of a run whose site has a relay.
const withRelay = "with-relay"

// These are first steps too. The site starts with one node, and grows to the size in sizes. Without
// such a step, three nodes start together.
const (
	oneNode     = "one-node"
	twoNodes    = "two-nodes"
	fromOneNode = "from-one-node"
)

var sizes = map[string]int{oneNode: 1, twoNodes: 2, fromOneNode: 3}

// withCapture is a first step too: the source captures a VM by snapshots. The runs whose seed is a
// multiple of captureShare do so.
const (
	withCapture  = "with-capture"
	captureShare = 4
)

// withSiteFlush is a first step too: flushes are stored on the site by default, as at a new site. That
// holds for the runs whose seed is a multiple of siteFlushShare.
const (
	withSiteFlush  = "with-site-flush"
	siteFlushShare = 3
)

// Files that commands of the steps read.
var inputFiles = map[string]string{
	"plan.yaml":   "version: 1\nname: shop\nnode: t1\nunattended: [test, planned, unplanned]\nstages: [{name: all, groups: [{name: g}]}]\n",
	"site.yaml":   "name: flush\nproduction: {flush: site}\n",
	"node.yaml":   "name: flush\nproduction: {flush: node}\n",
	"policy.yaml": "name: gold\npriority: 10\nmatch: {}\nretention: every=1h,1m=7d\nbookmark_every: 1m\n",
}

// RunJob carries out the job that a Hunt has given this process, in the working directory, and
// exits. It returns at once if there is none. Each run has a process of its own because a panic or
// a frozen bubble ends the process, and because libraries keep channels in global variables.
func RunJob(t *testing.T, command Command) {
	text := os.Getenv(jobVariable)
	if text == "" {
		return
	}
	var j job
	must(json.Unmarshal([]byte(text), &j))
	root, err := os.Getwd()
	must(err)
	if j.Mounts && mountTmpfs(root) != nil {
		fmt.Println(noMountsLine)
		os.Exit(1)
	}
	must(os.Chdir(root)) // into the new mount
	for name, text := range inputFiles {
		must(os.WriteFile(name, []byte(text), 0o600))
	}
	var dog watchdog
	go dog.watch()
	synctest.Test(t, func(*testing.T) {
		go dog.feed()
		s := &site{root: root, net: memnet.New(), command: command, mounts: j.Mounts, rand: rand.New(rand.NewPCG(j.Seed, 0)), log: os.Stderr,
			successors: map[string]string{}, model: newModel()}
		vfs.BeforeSync = s.awaitDisk
		if s.siteFlush = slices.Contains(j.Steps, withSiteFlush) || j.Steps == nil && j.Seed%siteFlushShare == 0; s.siteFlush {
			fmt.Println(stepPrefix + withSiteFlush)
		}
		switch {
		case j.Steps != nil:
			s.replay(j.Steps)
		case j.Theme == LoneOperator:
			s.exploreAlone(j.Seed)
		default:
			s.explore(j.Seed%captureShare == 0, j.Theme)
		}
		fmt.Println(passedLine)
		os.Exit(0) // stopping the daemons would only take time
	})
}

// explore takes random steps.
func (s *site) explore(captured bool, only string) {
	if captured {
		s.useCapture()
	}
	s.build(s.rand.IntN(4) == 0, pick(s, []string{oneNode, oneNode, twoNodes, fromOneNode, "", "", "", ""}))
	chosen := s.drawThemes(only)
	if s.rand.IntN(5) == 0 { // a host with a lease learns of new epochs in another way
		s.take("redoubt s1 group set g lease=" + pick(s, []string{"15s", "30s", "1h"}))
	}
	s.take("backup all")
	for range 15 + s.rand.IntN(30) {
		for _, step := range s.drawMove(chosen) {
			s.take(step)
		}
	}
	s.take("recover")
	if s.model.doubt > 0 || s.rand.IntN(4) == 0 { // otherwise each step has compared the copies
		s.take("verified")
	}
}

func (s *site) replay(steps []string) {
	if slices.Contains(steps, withCapture) {
		s.useCapture()
	}
	size := ""
	if i := slices.IndexFunc(steps, func(step string) bool { return sizes[step] > 0 }); i >= 0 {
		size = steps[i]
	}
	s.build(slices.Contains(steps, withRelay), size)
	if slices.Contains(steps, withApprovers) {
		s.appointApprovers(slices.Contains(steps, withBranch))
	}
	for _, step := range steps {
		if !slices.Contains([]string{withRelay, size, withCapture, withSiteFlush, withApprovers, withBranch}, step) {
			s.take(step)
		}
	}
}

// take reports a step, takes it and checks the site.
func (s *site) take(step string) {
	fmt.Println(stepPrefix + step)
	s.logf("%s", step)
	s.do(strings.Fields(step))
	time.Sleep(10 * time.Millisecond)
	if s.guarded != nil {
		s.checkProtection()
	} else {
		s.check()
	}
}

func (s *site) logf(format string, args ...any) {
	_, _ = fmt.Fprintf(s.log, "=== %s %s\n", time.Now().Format("15:04:05.000"), fmt.Sprintf(format, args...)) // only for a reader
}

// fail reports a failure of Redoubt and ends the process. Two failures of one kind count as the
// same while a list of steps is shrunk.
func fail(kind, format string, args ...any) {
	fmt.Printf("%s%s: %s\n", failurePrefix, kind, fmt.Sprintf(format, args...))
	os.Exit(1)
}

// must panics for an error of the simulator's own work.
func must(err error) {
	if err != nil {
		panic(fmt.Errorf("simulator: %w", err))
	}
}
