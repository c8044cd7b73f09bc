package source

import (
	"fmt"
	"os"
	"regexp"

	"github.com/redoubt-dr/redoubt"
)

// A branch's ID is EPOCH-after-LSN, and may go on with a kind and a number. The kinds are
// states.DifferingBranch, states.PartialBranch and otherBranch.
var branchID = regexp.MustCompile(`^[0-9]+-after-[0-9]+(-(differing|partial|other)-[0-9]+)?$`)

// otherBranch is the kind of an ordinary branch. It shows only if the plain ID is taken.
const otherBranch = "-other-"

func branchName(e redoubt.Epoch, fork redoubt.LSN) string { return fmt.Sprintf("%d-after-%d", e, fork) }

func (br *branches) exists(id string) bool {
	_, err := os.Stat(br.dir(id))
	return err == nil
}

// newID returns an unused ID for a branch of this kind on the point at.
func (br *branches) newID(at redoubt.Position, kind string) string {
	plain := branchName(at.Epoch, at.LSN)
	if kind == otherBranch && !br.exists(plain) {
		return plain
	}
	for n := 1; ; n++ {
		if id := fmt.Sprintf("%s%s%d", plain, kind, n); !br.exists(id) {
			return id
		}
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
func (br *branches) tailID(at redoubt.Position, kind string) (string, error) {
	b, _, err := loadState[tailBranch](br.core, tailBranchKey)
	if head := br.journal.Head(); err == nil && (b.At != at || b.Head != head || !br.exists(b.ID)) {
		b = tailBranch{ID: br.newID(at, kind), At: at, Head: head}
		err = br.putState(tailBranchKey, b)
	}
	return b.ID, err
}
