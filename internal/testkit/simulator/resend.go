package simulator

import (
	"errors"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// resendSameData crashes the group's owner while it has shards of uncommitted writes, and then writes
// the same data to other places. The newest point must be intact whichever node is down.
func (s *site) resendSameData() {
	node := s.answeringNode()
	if node == nil || s.victim != nil || !s.imagesReplicated() || !normal(s.refresh(node)) {
		return
	}
	owner := s.host(node.group.GetOwner())
	if owner == nil {
		return
	}
	same := s.model.newStamp()
	writeFrom := func(first int) {
		for place := range 6 {
			s.writeStamp("write", "data", first+place, func() stamp { return same })
			time.Sleep(200 * time.Millisecond)
		}
	}
	s.doAll("cut " + owner.name + " secondary")
	writeFrom(1)
	s.doAll("crash " + owner.name + "; heal")
	s.settle(time.Minute)
	writeFrom(8)
	s.doAll("start " + owner.name + "; wait 15s")
	s.each("secondary", func(down *host) {
		s.stop(down)
		time.Sleep(5 * time.Second)
		if node := s.answeringNode(); node != nil {
			if err := s.checkPoints(node); errors.Is(err, redoubt.ErrCorrupt) {
				fail("unreadable point", "only %s is down, but: %v", down.name, err)
			}
		}
		s.start(down)
	})
}
