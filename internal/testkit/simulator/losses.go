package simulator

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/disk/branchid"
)

// checkLosses looks for each acknowledged write that was neither overwritten nor given up. It must
// be in production or in a branch. A loss receipt is not enough, because it does not hold the data.
func (s *site) checkLosses(node *host) {
	missing := maps.Clone(s.model.owed)
	found := func(c content) {
		maps.DeleteFunc(missing, func(_ stamp, w write) bool { return c[w.disk][w.off] == w.stamp })
	}
	found(s.model.current(sourceName).last().content)
	if len(missing) == 0 {
		return
	}
	time.Sleep(15 * time.Second) // a node that has just returned has yet to announce what only it has
	branches, err := ask(s, node, (*admin.Client).ListBranches, &adminv1.ListBranchesRequest{Group: group})
	if err != nil {
		fail("lost write", "the branches cannot be listed: %v", err)
	}
	for _, b := range branches.GetBranches() {
		found(s.checkBranch(node, b))
	}
	for _, st := range slices.Sorted(maps.Keys(missing)) {
		w := missing[st]
		if s.model.displaced && (s.inReleasedImage(w) || s.inPoint(node, w)) {
			continue
		}
		fail("lost write", "write %d to place %d of %s, which %s acknowledged in epoch %d, is neither in production nor in a branch",
			st, w.off/placeSize, w.disk, w.host.name, w.epoch)
	}
}

// inReleasedImage reports whether a write is in the image of a disk that has left the group.
func (s *site) inReleasedImage(w write) bool {
	return !hasDisk(s.source().group, w.disk) && s.readImages()[w.disk][w.off] == w.stamp
}

// inPoint reports whether a write is in a recovery point at which production had it.
func (s *site) inPoint(node *host, w write) bool {
	tried := map[string]bool{}
	for _, h := range s.model.histories {
		for _, n := range h.notes {
			at := position(&adminv1.Position{Epoch: h.epoch, Lsn: n.lsn})
			if n.content[w.disk][w.off] != w.stamp || tried[at] {
				continue
			}
			tried[at] = true
			if c, err := s.readPoint(node, at, ""); err == nil && c[w.disk][w.off] == w.stamp {
				return true
			}
		}
	}
	return false
}

// checkBranch returns the content of a branch, or nil if it does not open. It fails for content
// that the disks never had.
func (s *site) checkBranch(node *host, b *adminv1.Branch) content {
	at, id := "", b.GetId()
	if b.GetKeptBy() == "history" {
		at, id = position(&adminv1.Position{Epoch: b.GetEpoch(), Lsn: b.GetHeadLsn()}), ""
	}
	c, err := s.readPoint(node, at, id)
	s.logf("branch %s has %v, error %v", b.GetId(), c, err)
	// Blocks that a comparison has saved may be damage, and lie on a point that is newer than they are.
	kind := branchid.Parse(id).Kind
	mixed := kind == branchid.Differing || kind == branchid.Partial
	if err == nil && !mixed && !c.matchesAny(s.model.seen, s.model.doubt) {
		fail("wrong branch", "branch %s has %v, which the disks never had", b.GetId(), c)
	}
	return c
}

// checkReleasedImages follows a command. If that says that the images have every write, they must.
func (s *site) checkReleasedImages(served *history) {
	if s.model.silent || !strings.Contains(s.lastOutput, "these images contain every write") {
		return
	}
	got := s.readImages()
	for _, d := range s.groupDisks { // an image is larger than its disk after a refused growth
		maps.DeleteFunc(got[d.GetName()], func(off uint64, _ stamp) bool { return off >= d.GetSize() })
	}
	if !got.matchesAny(served.now, 0) {
		fail("lost write", "the released images have %v\nbut clients wrote %v", got, served.now[0])
	}
}
