package source

import (
	"context"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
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

// doubt returns why the images may be damaged, or "". That is a suspicion, or the difference that confirmed it.
func (v *verifier) doubt() string {
	st := v.status()
	if st.Suspicion == "" && st.Last != nil && st.Last.Differing > 0 {
		return fmt.Sprintf("a verification found that %d blocks of 4 KiB differ between the sites", st.Last.Differing)
	}
	return st.Suspicion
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

// backlogPatience is how long a growth waits for the writes that precede a suspicion to be replicated.
const backlogPatience = 3 * time.Second

// suspectBacklog reports whether the images are under suspicion while the secondary, even after a
// short wait, lacks writes from before the call.
func (g *Group) suspectBacklog(ctx context.Context) bool {
	cursor, head := g.secondary(), g.journal.Head().LSN
	if cursor == nil || g.verify.doubt() == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, backlogPatience)
	defer cancel()
	for range uptime.NowAndEvery(ctx, ackPoll) {
		if _, dropped := g.custody.Gap(); !dropped && cursor.Acked() >= head {
			return false
		}
	}
	return true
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
	return c.verify.noteUnprovable(c.verify.doubt())
}
