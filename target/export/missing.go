package export

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// Missing returns an error if this node has the production of g, and nothing of it is
// on disk here: the folder of exports is not mounted, or lost. It is never made anew by itself:
// what was written since the promotion may be nowhere else.
func (fl *faults) Missing(g catalog.Group) error {
	c := fl.o.Node.Catalog()
	if j, ok := c.RunningJob(g.ID); ok && j.Step == catalog.StepExport || ServingOf(c, g).Pending {
		return nil // it is being opened
	}
	err := missing(fl.o.Dir, fl.o.ID, g)
	if now, _ := c.Group(g.ID); now.Epoch != g.Epoch {
		return nil // it was ended meanwhile
	}
	return err
}

func missing(dir string, here redoubt.NodeID, g catalog.Group) error {
	if g.Writer != catalog.TargetWriter(here) {
		return nil
	}
	own := filepath.Join(dir, string(g.ID), ProductionID(g.Epoch))
	if _, err := os.Stat(filepath.Join(own, specFile)); !errors.Is(err, fs.ErrNotExist) {
		return nil // it is there, or reopen says why not
	}
	hint := "mount the directory's file system if it is not mounted, and restart redoubtd. If the directory is lost, " + wayOn(g)
	return &redoubt.Error{Op: "open the production disks of group", Object: string(g.ID), Hint: hint, Err: fmt.Errorf("this node should serve the production disks, but their directory %s is missing: %w", own, redoubt.ErrNotFound)}
}

// wayOn says how production that is lost with its node or its folder is opened again.
func wayOn(g catalog.Group) string {
	if g.State == catalog.StateFailoverCommitPending {
		return fmt.Sprintf("continue from the newest recovery point: run redoubt failover commit %[1]s, then redoubt failover unplanned %[1]s. "+
			"To continue without the writes made since the failover, run redoubt failover change %[1]s", g.ID)
	}
	return "continue from the newest recovery point: run redoubt failover unplanned " + string(g.ID)
}
