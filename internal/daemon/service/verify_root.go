package service

import (
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/target"
)

// rootJob computes the root hash of a point.
type rootJob struct {
	at     redoubt.Position
	before string // the root that was found for the point earlier
	end    context.CancelFunc

	mu sync.Mutex
	st *adminv1.VerifyStatus
}

// rootJobs are the newest ones of this node, one for each group.
type rootJobs struct {
	mu sync.Mutex
	wg sync.WaitGroup
	by map[redoubt.GroupID]*rootJob
}

// close ends the jobs.
func (j *rootJobs) close() {
	j.mu.Lock()
	for _, job := range j.by {
		job.end()
	}
	j.mu.Unlock()
	j.wg.Wait()
}

// verifyPoint begins, or gives up, the computation of a root hash.
func (s *comparisons) verifyPoint(ctx context.Context, id redoubt.GroupID, r *adminv1.VerifyRequest) (*adminv1.VerifyStatus, error) {
	at, _, err := s.target.resolve(ctx, id, r.GetAt())
	if err != nil {
		return nil, err
	}
	jobs := &s.roots
	jobs.mu.Lock()
	defer jobs.mu.Unlock()
	job := jobs.by[id]
	switch {
	case r.GetStop():
		if job != nil && job.at == at {
			job.end()
		}
	case job != nil && job.running() && job.at != at:
		return nil, &redoubt.Error{Op: "verify a recovery point of", Object: string(id), Err: redoubt.ErrState, Hint: "the root hash of recovery point " + job.at.String() + " is still being computed; wait, or cancel the computation with --stop"}
	case job == nil || !job.running():
		job = s.startRoot(id, at)
		jobs.by[id] = job
	}
	return job.status(at), nil
}

func (s *comparisons) startRoot(id redoubt.GroupID, at redoubt.Position) *rootJob {
	t := s.target
	ctx, end := context.WithCancel(context.Background())
	now := time.Now()
	job := &rootJob{at: at, end: end, before: rootBefore(t.Node.Catalog().Verifications(id), at, now.UnixNano())}
	job.st = &adminv1.VerifyStatus{Running: true, Started: stamp(now), EarlierRoot: job.before}
	s.roots.wg.Go(func() { job.run(ctx, t.Store, id) })
	return job
}

func (j *rootJob) run(ctx context.Context, st *target.Store, id redoubt.GroupID) {
	r, err := st.Root(ctx, id, j.at, func(done, all uint64) {
		j.mu.Lock()
		j.st.DoneBlocks, j.st.AllBlocks = done, all
		j.mu.Unlock()
	})
	j.mu.Lock()
	defer j.mu.Unlock()
	j.st.Running = false
	if err != nil {
		j.st.Error, j.st.Hint = err.Error(), redoubt.Hint(err)
		return
	}
	j.st.Last = verification(r, nil)
}

func (j *rootJob) running() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.st.Running
}

// status returns a copy of the job's status, empty if it is for another point.
func (j *rootJob) status(at redoubt.Position) *adminv1.VerifyStatus {
	if j == nil || j.at != at {
		return &adminv1.VerifyStatus{}
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	return proto.CloneOf(j.st)
}

// pointStatus tells how far the computation for a point is.
func (s *comparisons) pointStatus(ctx context.Context, id redoubt.GroupID, at string) (*adminv1.VerifyStatus, error) {
	p, _, err := s.target.resolve(ctx, id, at)
	if err != nil {
		return nil, err
	}
	s.roots.mu.Lock()
	defer s.roots.mu.Unlock()
	return s.roots.by[id].status(p), nil
}
