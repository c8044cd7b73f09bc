package export

import (
	"context"
	"fmt"
	"time"

	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

// undoneBy is recorded as the requester of the job that undoes a planned failover. It is stored data.
const undoneBy = "the failed planned failover"

// undoPlanned returns the group to its host after a planned failover has failed to open the disks. No
// client has written to them, so nothing is lost. The catalog lets only a cancellation end a job that
// has already changed the writer.
func (sp *steps) undoPlanned(ctx context.Context, g catalog.Group, cause error) (done, error) {
	_, _, err := sp.jobs.start(By(ctx, undoneBy), g, catalog.BeginJob{Kind: catalog.JobCancel,
		Note: fmt.Sprintf("the group was returned to host %s, because node %s could not open the disks: %v", g.Source, sp.o.ID, cause),
		Do:   catalog.CancelFailover{Group: g.ID, NewEpoch: g.Epoch + 1, Now: sp.o.Now().UnixNano()}})
	return done{moved: true}, err
}

// mayUndo reports whether j is a planned failover of whose production disks no write is stored.
func mayUndo(g catalog.Group, j catalog.Job) bool {
	return j.Kind == catalog.JobPlanned && g.Committed.LSN == g.Promoted.LSN
}

// overdue returns why the disks in dir do not open, if a restart has interrupted their first opening
// and the job's limit has passed.
func (sp *steps) overdue(dir string, j catalog.Job) error {
	if s, err := readSpec(dir); err != nil || s.Opened || left(time.Duration(j.Limit), j.StepBegan(), sp.o.Now()) > 0 {
		return nil
	}
	return sp.registry.whyClosed(dir)
}

// Explain returns a planned failover that was undone as a failed job with its cause, because the
// catalog records only that another job replaced it. It returns other jobs unchanged.
func (js *jobs) Explain(j catalog.Job) catalog.Job {
	if next, ok := js.o.Node.Catalog().Job(j.Group, j.ID+1); ok && next.Kind == catalog.JobCancel && next.By == undoneBy {
		j.State, j.Error = catalog.JobFailed, next.Steps[0].Note
		j.Hint = "no write was lost; restart the applications on the host, and fix that node or choose another with --node"
	}
	return j
}
