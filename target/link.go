package target

import (
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/ship"
)

// sharesLink reports whether the group's source is under a limit with other hosts.
func (s *Store) sharesLink(g *catalog.Group) bool {
	return s.o.SharesLink != nil && s.o.SharesLink(g.Source)
}

// noteLink has the source ask when it has come under such a limit.
func (st *stream) noteLink(g *catalog.Group) {
	if revision := st.s.catalog.DocumentRevision(); revision != st.revision {
		shares := st.s.sharesLink(g)
		if shares && !st.shares {
			st.tell()
		}
		st.revision, st.shares = revision, shares
	}
}

// Delayed notes why the sender ships less than it could.
func (st *stream) Delayed(d ship.Delays) {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.delays = d
}

// Delays returns why the group's writer ships less than it could, as it said last.
func (s *Store) Delays(id redoubt.GroupID) ship.Delays {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.contacts[id]
	if time.Since(c.heard) > lagFresh {
		c.Delays.Limit = "" // it is the silence now
	}
	return c.Delays
}
