package simulator

import (
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

const (
	// historyRoom is the free space that fillHistory leaves to a node. The disk's data needs a tenth of it.
	historyRoom = 32 * mib
	// maxChurns is enough to fill that space twice, on a site where each node stores half of the data.
	maxChurns = 128
	// freeingTime allows for the delay of a deletion, several pruning passes, and the writes that wait.
	freeingTime = 5 * time.Minute

	// These policies keep a point every few seconds, for a long and for a short time.
	longPolicy  = "every=2s,4s=1h"
	shortPolicy = "every=2s,4s=8s"
)

// protected returns a node if the group is Protected and Normal, and the source is its only writer.
func (s *site) protected() *host {
	s.endMishaps()
	if !s.settle(20 * time.Second) {
		return nil
	}
	s.checkProduction()
	node := s.answeringNode()
	if node == nil || !normal(node.group) || !normal(s.source().group) || !slices.Equal(s.writers(), []*host{s.source()}) {
		return nil
	}
	return node
}

// fillHistory gives nodes a small file system, and writes until the history has filled it. The file
// system keeps its size until the operator has freed space in it.
func (s *site) fillHistory(nodes []*host) {
	s.lastOutput = ""
	node := s.protected()
	if node == nil || !s.mounts || len(nodes) == 0 || len(s.smallNodes()) > 0 {
		return
	}
	s.doAll("redoubt s1 group set g link.limit=unlimited; redoubt " + node.name + " link remove wan") // Filling would take hours.
	s.lastOutput = ""
	for _, h := range nodes {
		h.capacity = usedBytes(h.path("data")) + historyRoom
		h.applyCapacity()
	}
	// A node that reports that it is full still has its present log file, so a few more rounds follow.
	// The first ranges drop out one by one, which leaves data that is still needed among the expired data.
	for round, beyond := 0, 0; round < maxChurns && beyond < 6; round++ {
		if !s.churn(min(round/2, 4)) {
			break
		}
		if s.reportsFull(node) {
			s.lastOutput = "full"
			beyond++
		}
	}
	s.logf("the history has been filled:\n%s", s.describe())
}

func (s *site) smallNodes() []*host {
	return slices.DeleteFunc(s.named("secondary"), func(h *host) bool { return h.capacity == 0 })
}

// reportsFull reports whether a node knows of a node that cannot store shards for lack of space.
func (s *site) reportsFull(node *host) bool {
	s.refresh(node)
	reasons, _ := s.allReasons(node)
	for _, r := range reasons {
		if r.GetCode() == "no-room" && r.GetLevel() == health.Critical {
			return true
		}
	}
	return false
}

// freeSpace follows the hint of a full site by keeping fewer recovery points. The site must then
// free space and continue by itself. Only after that, or if something may rightly keep the points,
// does the operator follow the other hint and enlarge the file systems.
func (s *site) freeSpace() {
	small := s.smallNodes()
	if len(small) == 0 {
		return
	}
	defer func() {
		for _, h := range small {
			h.capacity = 0
			s.makeRoom(h)
		}
	}()
	time.Sleep(10 * time.Second) // Daemons may have just started.
	s.checkProduction()
	node := s.answeringNode()
	if node == nil || !s.mayFreeSpace(node) || !s.reportsFull(node) {
		return
	}
	if !hinted(node.group, "keep fewer recovery points") {
		fail("no recovery", "the site is full, but no hint says how to free space\n%s", s.describe())
	}
	if !s.operate(node.name, []string{"retention", "set", group, shortPolicy}) {
		fail("site stays full", "a shorter policy is refused: %s", s.lastOutput)
	}
	for end := time.Now().Add(freeingTime); ; time.Sleep(5 * time.Second) {
		s.write("write", "data", 0) // Points age only while the group is written to.
		if s.checkProduction(); !s.reportsFull(node) && s.settle(5*time.Second) && fullyRedundant(s.refresh(node)) {
			return
		}
		if time.Now().After(end) {
			s.redoubt(node, "retention", "show", group)
			fail("site stays full", "%v after a shorter policy was set, %s still uses %d of %d MiB\n%s",
				freeingTime, small[0].name, usedBytes(small[0].path("data"))/mib, small[0].capacity/mib, s.describe())
		}
	}
}

// mayFreeSpace reports whether a shorter policy must be enough to free the space that fillHistory has used.
func (s *site) mayFreeSpace(node *host) bool {
	g := node.group
	replicating := g.GetState() == states.Protected && slices.Equal(s.writers(), []*host{s.source()})
	intact := s.victim == nil && !s.model.secondaryRestored
	clockJumped := strings.Contains(s.problem(), "retention-clock")
	return replicating && intact && !clockJumped && g.GetRetention().GetLock() == nil
}
