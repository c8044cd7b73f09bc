package export

import (
	"context"
	"slices"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// replayWait is how long the old node waits for a replay before it keeps its writes as a branch.
const replayWait = 15 * time.Second

// replayOutcome tells the node that served an epoch what its standby has made of the flushed writes.
// Neither flag is set unless the epoch ended with the replay of a standby's log.
type replayOutcome struct {
	NodeChange
	base     redoubt.Position // the log was replayed on top of it
	awaited  bool             // the writes after base may depend on the new node
	survives bool             // they are safe, or the new node's standby has them
}

func (nd *node) replayOutcome(id redoubt.GroupID, uuid string, epoch redoubt.Epoch) replayOutcome {
	c := nd.o.Node.Catalog()
	s, _ := servingTable.Value(c, string(id)) // If in doubt, the old node keeps its writes.
	g, _ := c.Group(id)
	fork, known := g.Lineage.Find(epoch + 1)
	i := slices.IndexFunc(s.Changes, func(c NodeChange) bool { return c.Epoch == epoch+1 && c.From == nd.o.ID })
	if i < 0 || !known || s.UUID != uuid {
		return replayOutcome{}
	}
	r := replayOutcome{NodeChange: s.Changes[i], base: g.Written(redoubt.Position{Epoch: epoch, LSN: fork.At})}
	hasLog := s.Epoch == r.Epoch && s.Log != ""
	if r.Recovered == 0 {
		r.awaited = hasLog && s.Pending
		return r
	}
	inStandby := hasLog && g.Epoch == s.Epoch && s.Released == 0
	r.survives = inStandby || c.SafeHead(id, redoubt.Position{Epoch: r.Epoch, LSN: fork.At}, r.To) >= r.Recovered
	r.awaited = !r.survives
	return r
}

// replaces reports whether the replay has made a former production that ends at head unnecessary.
func (r replayOutcome) replaces(head redoubt.LSN) bool {
	return r.survives && (r.Recovered >= head || !r.Lost) // After a move or an orderly stop, later records change no disk.
}

// markUnflushed corrects a branch that was published before the replay of its flushed writes had finished.
func (uw *unstoredWrites) markUnflushed(ctx context.Context, u *Unstored) error {
	if u.Unflushed || u.Problem != "" || !uw.replayOutcome(u.Group, u.UUID, u.Epoch()).survives {
		return nil
	}
	return uw.o.Node.Amend(ctx, func(c *catalog.Catalog) ([]catalog.Document, error) {
		now, err := unstoredTable.Get(c, u.ID)
		if now == nil {
			return nil, err
		}
		marked := *now
		marked.Unflushed = true
		return unstoredTable.Put(c, u.ID, &marked)
	})
}
