package source

import (
	"fmt"

	"github.com/redoubt-dr/redoubt"
)

// unprovable is a suspicion that no comparison can settle. After an overflow the images hold the only
// copy of the dropped writes. The catch-up replicates any damage to those, and the sites are then equal.
// Only a verification that an operator asks for ends it.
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
	gap, dropped := v.journal.Gap()
	after := redoubt.Position{Epoch: v.journal.Epoch(), LSN: gap.From}
	v.mu.Lock()
	defer v.mu.Unlock()
	if !dropped || v.state.Unprovable.Cause != "" {
		return nil
	}
	defer v.news.Ring()
	return v.changeLocked(func(s *verifyState) { s.Unprovable = unprovable{cause, after} })
}

// hasStalledBacklog reports whether the journal has unreplicated writes that are not being sent.
func (g *Group) hasStalledBacklog() bool {
	cursor, sender := g.secondary(), g.contact.sending()
	return cursor != nil && cursor.Acked() < g.journal.Head().LSN && (sender == nil || !sender.Status().Connected)
}
