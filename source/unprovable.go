package source

import (
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/journal"
)

// unprovable is a suspicion that no comparison can settle. After the journal has dropped unreplicated
// writes, the images hold their only copy. The catch-up replicates any damage to them, and the sites
// are then equal. Only a verification that an operator asks for ends it.
type unprovable struct {
	Cause string           `json:"cause"`
	After redoubt.Position `json:"after"` // the last position before the dropped writes
}

func (u unprovable) String() string {
	return fmt.Sprintf("recovery points after %s may be damaged even if the sites are equal, so check the data and then run redoubt verify to clear this warning: "+
		"the journal had dropped unreplicated writes, and %s", u.After, u.Cause)
}

// noteUnprovable makes the suspicion with this cause unprovable if the journal has dropped writes.
func (v *verifier) noteUnprovable(cause string) error {
	if cause == "" || v.captured() {
		return nil
	}
	gap, dropped := v.custody.Gap()
	after := redoubt.Position{Epoch: v.journal.Epoch(), LSN: gap.From}
	v.mu.Lock()
	defer v.mu.Unlock()
	if !dropped || v.state.Unprovable.Cause != "" {
		return nil
	}
	defer v.news.Ring()
	return v.changeLocked(func(s *verifyState) { s.Unprovable = unprovable{cause, after} })
}

// usualLag is the most that replication lags while the link keeps up.
const usualLag = 2 * time.Second

// hasStalledBacklog reports whether the secondary lacks more than the last moment's writes.
func (g *Group) hasStalledBacklog() bool {
	if _, dropped := g.custody.Gap(); dropped {
		return true
	}
	cursor, sender := g.secondary(), g.contact.sending()
	if cursor == nil || cursor.Acked() >= g.journal.Head().LSN {
		return false
	}
	return sender == nil || !sender.Status().Connected || sender.Status().LagTime > usualLag
}

// checkImages ends a catch-up by noting whether it has read images that are under suspicion. An
// operator who fills a disk's new range raises one, so the gap that only copies that range is exempt.
func (c *overflow) checkImages(gap journal.Gap) error {
	if err := c.verify.inspect(); err != nil {
		return err
	}
	if own := c.growth.ownGap.Load(); own != nil && own.From == gap.From && own.Since == gap.Since {
		return nil
	}
	return c.verify.noteUnprovable(c.verify.status().Suspicion)
}
