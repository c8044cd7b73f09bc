package simulator

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing/synctest"
	"time"
)

// damageRecord pauses replication, writes, and flips a bit of the write's record in the source's journal.
// The image still has the write, so it must not be lost.
func (s *site) damageRecord(place int) {
	if !s.imagesReplicated() || !s.operate(sourceName, []string{"group", "pause", group}) {
		return
	}
	written := s.write("write", "data", place)
	block := s.model.lastStamp.block()
	time.Sleep(20 * time.Second) // until the image has the write
	if !written {
		return
	}
	journal := s.source().path("data", "groups", group, "journal")
	for rel, f := range readFolder(journal) {
		for off, data := range f.data {
			if i := bytes.Index(data, block); i >= 0 {
				must(writeAt(filepath.Join(journal, rel), []byte{data[i] ^ 4}, off+int64(i)))
			}
		}
	}
}

// loseUnstoredRecords has an isolated node take a write, crash, and lose the segments of production's
// journal. After another node has taken over, the first must keep the folder for the operator.
func (s *site) loseUnstoredRecords(h *host, place int) {
	if !s.isolateProduction(h) {
		return
	}
	exports, epoch := h.path("data", "exports", group), h.group.GetHead().GetEpoch()
	find := func(pattern string) []string {
		paths, err := filepath.Glob(filepath.Join(exports, fmt.Sprintf(pattern, epoch)))
		must(err)
		return paths
	}
	if !s.write("write", "data", place) {
		return
	}
	time.Sleep(4 * time.Second) // an earlier loss would look like an unfinished write
	s.crash(h)
	for _, segment := range find("epoch-%d/journal/seg-*") {
		must(os.Remove(segment))
	}
	s.model.forgive()
	s.net.Heal()
	time.Sleep(20 * time.Second)
	if other := s.answeringNode(); other != nil {
		s.operate(other.name, []string{"failover", "unplanned", group})
	}
	s.start(h)
	time.Sleep(20 * time.Second)
	if len(find("epoch-%d"))+len(find("unstored-%d-*")) == 0 {
		fail("lost write", "%s has deleted the folder of epoch %d, whose last write was not stored", h.name, epoch)
	}
}

// rollBackProductionJournal has an isolated node take a write and crash, and puts an earlier copy of
// production's journal back. The node must not serve the disks without the write.
func (s *site) rollBackProductionJournal(h *host, place int) {
	if !s.isolateProduction(h) {
		return
	}
	synctest.Wait()
	earlier, epoch := readFolder(h.dir), h.group.GetHead().GetEpoch()
	if !s.write("write", "data", place) {
		return
	}
	time.Sleep(2 * time.Second) // an earlier loss would look like an unfinished write
	s.crash(h)
	earlier.restore(h.dir, fmt.Sprintf("data/exports/%s/epoch-%d/journal", group, epoch))
	s.model.forgive()
	s.net.Heal()
	s.start(h)
	time.Sleep(15 * time.Second)
}

// isolateProduction cuts a node off, if it is the only writer and its files may be damaged.
func (s *site) isolateProduction(h *host) bool {
	if writers := s.writers(); len(writers) != 1 || writers[0] != h || h == s.source() || !s.mayDamage(h) {
		return false
	}
	s.makeRoom(h)
	s.each("all", func(other *host) { s.net.Cut(h.name, other.name) })
	return true
}
