package service

import (
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
)

func TestReplacedWhileDown(t *testing.T) {
	job := func(kind catalog.JobKind, node redoubt.NodeID, began int64, step catalog.JobStep) catalog.Job {
		return catalog.Job{Kind: kind, Node: node, Began: began, Steps: []catalog.JobDone{{Step: step}}}
	}
	opened := job(catalog.JobUnplanned, "t1", 10, catalog.StepPromote)
	elsewhere := job(catalog.JobUnplanned, "t2", 30, catalog.StepPromote)
	movedTo := func(e redoubt.Epoch) redoubt.NodeID { return map[redoubt.Epoch]redoubt.NodeID{3: "t1", 4: "t3"}[e] }
	afterMoveHere, afterMoveAway := elsewhere, elsewhere
	afterMoveHere.Epoch, afterMoveAway.Epoch = 3, 4
	for name, c := range map[string]struct {
		jobs        []catalog.Job
		lastContact int64
		want        bool
	}{
		"opened elsewhere":    {[]catalog.Job{opened, job(catalog.JobCommit, "t2", 25, catalog.StepCommit), elsewhere}, 20, true},
		"cancelled elsewhere": {[]catalog.Job{opened, job(catalog.JobCancel, "t2", 30, catalog.StepCancel)}, 20, true},
		"returned since":      {[]catalog.Job{opened, elsewhere}, 40, false},
		"failed back before":  {[]catalog.Job{opened, job(catalog.JobFailback, "t1", 15, catalog.StepSwitch), elsewhere}, 20, false},
		"cancelled before":    {[]catalog.Job{opened, job(catalog.JobCancel, "t1", 15, catalog.StepCancel), elsewhere}, 20, false},
		"moved here":          {[]catalog.Job{afterMoveHere}, 20, true},
		"moved away":          {[]catalog.Job{opened, afterMoveAway}, 20, false},
		"never served":        {[]catalog.Job{elsewhere}, 20, false},
	} {
		if got := replacedWhileDown(c.jobs, movedTo, "t1", time.Unix(0, c.lastContact)); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
