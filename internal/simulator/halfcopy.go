package simulator

import (
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt/internal/states"
)

// restoreHalfCopy backs the source up if its copy from the secondary is unfinished, and restores that
// backup after a failback. A resynchronisation from those disks must not end Normal.
func (s *site) restoreHalfCopy(node string) {
	steps := func(text string) {
		for step := range strings.SplitSeq(text, ";") {
			s.do(strings.Fields(step))
		}
	}
	unfinished := func() bool {
		steps("cut s1 all; start s1; wait 1s")
		g := s.refresh(s.source())
		return g.GetState() == states.Resyncing && g.GetReadOnly()
	}
	defer steps("heal")
	if !unfinished() {
		return
	}
	steps("stop s1; backup s1; recover; restore s1")
	if !unfinished() {
		return
	}
	steps("heal; wait 10s")
	if !s.operate(node, []string{"resync", group}) {
		return
	}
	if time.Sleep(30 * time.Second); normal(s.refresh(s.source())) {
		fail("unnoticed damage", "%s says Normal although its disks are an unfinished copy", sourceName)
	}
}
