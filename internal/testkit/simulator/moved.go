package simulator

import (
	"regexp"
	"slices"
	"strings"
)

var (
	movesProduction = regexp.MustCompile(`^(failover (planned|unplanned|change|move)|failback) `)
	// promiseNothing are the flags with which such a command may succeed although no disk can be read.
	promiseNothing = []string{"--dry-run", "--no-wait", "--allow-unreadable"}
)

// readAttempts lets a read outlast the timeouts of a node that is cut off.
const readAttempts = 3

// checkMoved follows a command that has exited with 0 while no fault interrupted it. After a failover
// or a failback, the new writer must serve the disks, and every block must be readable.
func (s *site) checkMoved(asked *host, args []string) {
	line := strings.Join(args, " ")
	if !movesProduction.MatchString(line) || slices.ContainsFunc(args, func(arg string) bool { return slices.Contains(promiseNothing, arg) }) {
		return
	}
	var epoch uint64
	for _, h := range s.named("all") {
		if g := s.refresh(h); h == asked {
			epoch = g.GetEpoch()
		}
	}
	problem := "no daemon serves the disks"
	for _, h := range s.writers() {
		atHost := strings.HasPrefix(h.name, sourceName)
		if h.group.GetEpoch() < epoch || atHost != (args[0] == "failback") {
			continue // A former writer may not have heard of the move.
		}
		for range readAttempts {
			_, err := s.readServed(h, h.group.Disks)
			if err == nil {
				return
			}
			problem = err.Error()
		}
	}
	fail("false success", "redoubt %s exited with 0, but: %s\n%s", line, problem, s.describe())
}
