package export

import (
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/journal"
	"github.com/redoubt-dr/redoubt/ship"
)

// A node restarts with a stored comparison, and the old primary has received nothing
// yet. The stream must count as begun, or it is never reported as in sync and failback
// waits forever.
func TestReverseBeginsAgainAfterARestart(t *testing.T) {
	stored := &Resync{OldHead: redoubt.Position{Epoch: 1, LSN: 313}, Journal: "j", Start: 1127, Baseline: 1424, Hashed: true}
	j, err := journal.Open(t.TempDir(), journal.Options{Create: true, Start: redoubt.Position{Epoch: 2}})
	if err != nil {
		t.Fatal(err)
	}
	defer j.Close()
	cursor, err := j.Cursor(reverseCursor, 0)
	if err != nil {
		t.Fatal(err)
	}
	r := &reverse{resync: stored, cursor: cursor, begun: make(chan struct{})}
	start, err := r.onResync(t.Context(), ship.Welcome{Resync: true, Committed: stored.OldHead, Journal: stored.Journal}, nil)
	if err != nil || start != stored.Start {
		t.Fatalf("the stream starts at %d (%v), want %d", start, err, stored.Start)
	}
	select {
	case <-r.begun:
	default:
		t.Fatal("the stream does not count as begun")
	}
}
