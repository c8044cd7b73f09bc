package simulator

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing/synctest"
	"time"
)

// loseRaftEntries commits writes while one node is down, and takes their Raft entries from a second
// node by corrupting or restoring it. Those two start first. The third node must keep the writes.
// This is more than the loss of one node, so all files are put back afterwards.
func (s *site) loseRaftEntries(damaged *host, corrupt bool) {
	nodes := s.named("secondary")
	unhealthy := func(h *host) bool { return !normal(s.refresh(h)) }
	if len(nodes) != 3 || s.victim != nil || s.bitsFlipped || slices.ContainsFunc(nodes, unhealthy) || len(s.members(damaged)) != 3 {
		return
	}
	others := slices.DeleteFunc(slices.Clone(nodes), func(h *host) bool { return h == damaged })
	lagging, intact := others[0], others[1]
	s.endMishaps()
	defer s.each("all", s.start)

	s.stop(lagging)
	time.Sleep(5 * time.Second) // for an election, so that the backup has the newest term
	synctest.Wait()
	earlier := readFolder(damaged.dir)
	logFile, logEnd := endOfRaftLog(damaged)
	for place := range 3 {
		if !s.write("write", "data", place) || !s.settle(30*time.Second) {
			return
		}
	}
	committed := s.refresh(intact).GetCommitted()
	s.stop(s.named("all")...)
	for _, h := range nodes {
		defer readFolder(h.dir).restore(h.dir, "")
	}
	defer s.stop(nodes...)

	if corrupt {
		must(writeAt(logFile, make([]byte, 64), logEnd))
	} else {
		earlier.restore(damaged.dir, "")
	}
	for _, h := range []*host{lagging, damaged, intact} {
		s.start(h)
		time.Sleep(15 * time.Second)
	}
	if !corrupt && !intact.running() {
		return // it refuses to follow the other two
	}
	if now := s.refresh(intact).GetCommitted(); now.GetLsn() < committed.GetLsn() {
		fail("lost point", "%s had committed %s, and now has %s\n%s", intact.name, position(committed), position(now), s.describe())
	}
}

// endOfRaftLog returns the file and the offset at which a node appends its next entry.
func endOfRaftLog(h *host) (path string, offset int64) {
	files, err := filepath.Glob(h.path("data", "cluster", "wal", "*.wal"))
	must(err)
	path = slices.Max(files)
	raw, err := os.ReadFile(path)
	must(err)
	return path, int64(len(bytes.TrimRight(raw, "\x00")))
}
