package catalog

import (
	"crypto/sha256"

	"github.com/redoubt-dr/redoubt"
)

// JobRef names a job.
type JobRef struct {
	Group redoubt.GroupID `json:"group"`
	ID    uint64          `json:"id"`
}

func (r JobRef) check() error {
	if r.ID == 0 {
		return invalid("name job of group", string(r.Group), "jobs count from 1")
	}
	return redoubt.ValidName("group", string(r.Group))
}

func (cd *coder) jobRef(r *JobRef) {
	cd.groupID(&r.Group)
	cd.uvar(&r.ID)
}

func (cd *coder) jobs(js *Jobs) {
	cd.uvar(&js.Next)
	cd.epoch(&js.Planned)
	list(cd, &js.List, MaxJobs, "number of jobs", cd.job)
}

// job leaves out the group, which loadJobs fills in.
func (cd *coder) job(j *Job) {
	cd.uvar(&j.ID)
	enum(cd, &j.Kind)
	enum(cd, &j.State)
	enum(cd, &j.Outcome)
	enum(cd, &j.Step)
	list(cd, &j.Steps, MaxJobSteps, "number of steps", func(s *JobDone) {
		enum(cd, &s.Step)
		cd.i64(&s.At)
		cd.str(&s.Note, MaxNote, "note")
	})
	cd.i64(&j.Began)
	cd.i64(&j.Ended)
	cd.str(&j.By, MaxNote, "name")
	cd.str(&j.Error, MaxNote, "error")
	cd.str(&j.Hint, MaxNote, "hint")
	cd.nodeID(&j.Node)
	cd.bool(&j.Fixed)
	cd.bool(&j.Hydrate)
	cd.uvar(&j.Done)
	cd.uvar(&j.Total)
	cd.uvar(&j.Term)
	cd.epoch(&j.Epoch)
	cd.lsn(&j.Head)
	cd.i64(&j.Limit)
	cd.i64(&j.Held)
	cd.bytes(&j.Sum, sha256.Size, "hash")
	cd.proof(&j.Proof)
}

func (cd *coder) proof(p *[]ProofExtent) {
	list(cd, p, MaxProof, "number of extents", func(x *ProofExtent) {
		cd.diskID(&x.Disk)
		cd.extent(&x.Extent)
	})
}

// effect is a command that is part of a job's command: both happen or neither.
// It is written as its kind, 0 for none, and its body.
func (cd *coder) effect(c *Command) {
	var k kind
	if *c != nil {
		k = (*c).kind()
	}
	enum(cd, &k)
	switch {
	case k == 0:
	case !cd.reading:
		cd.writeBody(*c)
	case k.isEffect():
		*c = commandTypes[k].read(cd)
	default:
		cd.bad("a job contains a command that jobs cannot run")
	}
}

// isEffect: those commands that change who may write. While a job is under
// way, only the job may give them.
func (k kind) isEffect() bool {
	switch k {
	case kindPromote, kindPromoteAny, kindCommitFailover, kindCancelFailover, kindReverseReplicate:
		return true
	}
	return false
}

// loadJobs is part of load.
func (s *state) loadJobs(cd *coder) {
	id, js := read(cd.groupID), read(cd.jobs)
	if !isFirstRecord(s, s.jobs, id) {
		cd.bad("a job record is invalid or belongs to an unknown group")
	}
	var last uint64
	for i := range js.List {
		j := &js.List[i]
		if j.ID <= last || j.ID >= js.Next {
			cd.bad("a job record is invalid")
		}
		j.Group, last = id, j.ID
	}
	s.jobs[id] = &js
}
