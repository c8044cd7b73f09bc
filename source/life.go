package source

import (
	"crypto/rand"
	"encoding/hex"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/ship"
)

// lifeState is what the journal keeps of its starts. Each gets a random name, by
// which the secondary tells this host from a copy of it.
type lifeState struct {
	ID     string          `json:"id"`
	Taken  string          `json:"taken,omitempty"`  // the last one whose stream the secondary took, as far as is known
	Before []ship.PastLife `json:"before,omitempty"` // oldest first
}

const lifeKey = "life"

// beginLife gives this start its name, durably, before the secondary hears of it.
func (c *contact) beginLife() error {
	st, _, err := loadState[lifeState](c.core, lifeKey)
	if err != nil {
		return err
	}
	if st.ID != "" {
		st.Before = append(st.Before, ship.PastLife{ID: st.ID, Until: c.journal.Head().LSN})
	}
	for len(st.Before) > ship.MaxPastLives { // the secondary knows the last one that it took, or one after it
		i := 0
		if st.Before[0].ID == st.Taken {
			i = 1
		}
		st.Before = slices.Delete(st.Before, i, i+1)
	}
	st.ID = randomID()
	c.life = st
	return c.putState(lifeKey, st)
}

func randomID() string {
	var id [8]byte
	_, _ = rand.Read(id[:]) // it never fails
	return hex.EncodeToString(id[:])
}

// noteTaken keeps that the secondary has taken this life's stream.
func (c *contact) noteTaken(w *ship.Welcome) {
	c.mu.Lock()
	st := c.life
	c.mu.Unlock()
	if w.Life != st.ID || st.Taken == st.ID {
		return
	}
	st.Taken = st.ID
	if err := c.putState(lifeKey, st); err != nil {
		c.log.Warn("cannot record in the journal that the secondary site has accepted this host's replication stream", "err", err)
		return
	}
	c.mu.Lock()
	c.life = st
	c.mu.Unlock()
}

// living tells the secondary of this start and those before.
func (c *contact) living() *ship.Life {
	c.mu.Lock()
	defer c.mu.Unlock()
	return &ship.Life{ID: c.life.ID, Sent: redoubt.LSN(c.sent.Load()), Before: c.life.Before}
}

// noteSent says that everything up to l may have left this host.
func (c *contact) noteSent(l redoubt.LSN) {
	for {
		old := c.sent.Load()
		if uint64(l) <= old || c.sent.CompareAndSwap(old, uint64(l)) {
			return
		}
	}
}
