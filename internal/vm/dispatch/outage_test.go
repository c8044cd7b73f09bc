package dispatch

import (
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

func TestOutage(t *testing.T) {
	// The steps of a job end a second apart, beginning at 100.
	job := func(kind catalog.JobKind, epoch redoubt.Epoch, steps ...catalog.JobStep) catalog.Job {
		j := catalog.Job{Kind: kind, Epoch: epoch, Held: int64(time.Hour)}
		for i, step := range steps {
			j.Steps = append(j.Steps, catalog.JobDone{Step: step, At: time.Unix(100+int64(i), 0).UnixNano()})
		}
		return j
	}
	for name, c := range map[string]struct {
		job  catalog.Job
		want time.Duration
	}{
		"planned":           {job(catalog.JobPlanned, 1, catalog.StepPromote, catalog.StepExport), time.Hour + 9*time.Second},
		"never started":     {job(catalog.JobPlanned, 2, catalog.StepPromote, catalog.StepExport), 0},
		"unplanned":         {job(catalog.JobUnplanned, 1, catalog.StepPromote, catalog.StepExport), 0},
		"failback":          {job(catalog.JobFailback, 1, catalog.StepCatchUp, catalog.StepSwitch), 10 * time.Second},
		"a failed failback": {job(catalog.JobFailback, 1, catalog.StepCatchUp), 0},
	} {
		if got := outage(c.job, []arrival{{2, time.Unix(110, 0)}}); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}
