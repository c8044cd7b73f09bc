package export

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// Production whose folder is not mounted is missed by the node that has it, and by
// no other.
func TestProductionIsMissed(t *testing.T) {
	dir := t.TempDir()
	g := catalog.Group{ID: "g", Epoch: 2, Writer: catalog.TargetWriter("t1"), State: catalog.StateFailoverCommitPending}
	if err := missing(dir, "t1", g); !errors.Is(err, redoubt.ErrNotFound) || !strings.Contains(redoubt.Hint(err), "mounted") || !strings.Contains(redoubt.Hint(err), "failover change") {
		t.Errorf("%v; hint: %s", err, redoubt.Hint(err))
	}
	if err := missing(dir, "t2", g); err != nil {
		t.Errorf("another node: %v", err)
	}
	own := filepath.Join(dir, "g", ProductionID(2))
	if err := errors.Join(os.MkdirAll(own, 0o700), writeSpec(own, Spec{Group: "g", ID: ProductionID(2), Kind: KindFailover, Epoch: 2})); err != nil {
		t.Fatal(err)
	}
	if err := missing(dir, "t1", g); err != nil {
		t.Errorf("it is there: %v", err)
	}
}
