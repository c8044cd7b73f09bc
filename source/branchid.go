package source

import (
	"os"
	"strconv"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/disk/branchid"
)

func (br *branches) exists(id string) bool {
	_, err := os.Stat(br.dir(id))
	return err == nil
}

// newID returns an unused ID for a branch of this kind on the point at.
func (br *branches) newID(at redoubt.Position, kind branchid.Kind) string {
	id := branchid.ID{Kind: kind, Epoch: at.Epoch, After: at.LSN}
	for n := 1; ; n++ {
		if complete := id.Serial != "" || kind == branchid.Ordinary; complete && !br.exists(id.String()) {
			return id.String()
		}
		id.Serial = strconv.Itoa(n)
	}
}

const tailBranchKey = "tail-branch"

// tailBranch names the branch in which a journal that ends at Head is saved.
type tailBranch struct {
	ID   string           `json:"id"`
	At   redoubt.Position `json:"at"`
	Head redoubt.Position `json:"head"`
}

// tailID is newID for the journal's lost writes, but gives a repeated attempt the same ID. The
// journal remembers it, because after a restore a branch of the same name can hold other writes.
func (br *branches) tailID(at redoubt.Position, kind branchid.Kind) (string, error) {
	b, _, err := loadState[tailBranch](br.core, tailBranchKey)
	if head := br.journal.Head(); err == nil && (b.At != at || b.Head != head || !br.exists(b.ID)) {
		b = tailBranch{ID: br.newID(at, kind), At: at, Head: head}
		err = br.putState(tailBranchKey, b)
	}
	return b.ID, err
}
