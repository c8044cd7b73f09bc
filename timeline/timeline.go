package timeline

import (
	"github.com/redoubt-dr/redoubt"
)

// Timeline is the past of one group as the catalog knows it at one moment. It
// shares its slices with the catalog: do not change them.
type Timeline struct {
	Group     redoubt.GroupID
	Lineage   redoubt.Lineage
	Heads     []redoubt.LSN    // the last stored write of each epoch of Lineage
	Committed redoubt.Position // the newest stored write of the current epoch
	Baseline  redoubt.LSN      // from here on the disks are complete; 0: the first copy is under way
	Gaps      []Gap            // by epoch and LSN
	Tracks    Tracks           // what retention has left
	Cuts      Cuts
	Bookmarks Bookmarks
	Pins      []Pin
	Marks     []Mark     // bookmarks below the horizons
	Lock      []LockTier // of the group's retention lock
	// Suspicions are the group's suspicions of mass encryption that were not dismissed. The caller must
	// set this field before it resolves a PointSpec with Clean; nothing else reads it.
	Suspicions []Suspicion
	// Production is the point over which production at the secondary lies; zero: it
	// is at the primary.
	Production redoubt.Position
	// Moved is the point over which it lies instead since it has changed its node; zero if it has not.
	// Production is then still needed for the host's unreplicated writes.
	Moved redoubt.Position
	// Exists reports whether a bookmark that belongs to a set exists: all of the
	// set do, or none. nil: they do.
	Exists func(*Bookmark) bool
}

// epoch returns where an epoch begins, and its last stored write.
func (t *Timeline) epoch(e redoubt.Epoch) (redoubt.Fork, redoubt.LSN, bool) {
	for i, f := range t.Lineage {
		if f.Epoch == e {
			return f, t.Heads[i], true
		}
	}
	return redoubt.Fork{}, 0, false
}

// Lines returns the main line of the history, newest first, and the branches that
// failovers left behind: what lies beyond the point from which it went on.
func (t *Timeline) Lines() (trunk, branches []redoubt.Stretch) {
	trunk = t.Lineage.Path(t.Committed)
	end := map[redoubt.Epoch]redoubt.LSN{}
	for _, st := range trunk {
		end[st.Epoch] = st.To
	}
	for i, f := range t.Lineage {
		from, on := end[f.Epoch]
		if !on {
			from = f.At
		}
		if head := t.Heads[i]; head > from {
			branches = append(branches, redoubt.Stretch{Epoch: f.Epoch, From: from, To: head})
		}
	}
	return trunk, branches
}
