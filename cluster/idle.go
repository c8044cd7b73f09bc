package cluster

// Raft's leader sends each follower an empty request after every commitNotice, whether or not there
// is a new commit to report, and a heartbeat at random times. It cannot be told to stop. So while a
// follower has confirmed the whole log and knows that it is committed, the transport delays these
// requests:
//
//   - A heartbeat waits for the next aligned tick, where it shares a wake-up with the pings.
//   - A commit notice waits for much longer, since it only repeats the previous one.
//
// Both are released as soon as the leader begins to write an entry, so they travel during its fsync,
// and as soon as any request to that follower fails, as one does after the follower has restarted.
// No request or response is changed or dropped. To Raft, this is just a slow network.

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

const (
	// idleHeartbeats is how many heartbeats an idle follower gets within Timeouts.Heartbeat.
	idleHeartbeats = 4
	// idleNoticeAfter is the longest delay of a repeated commit notice, in multiples of Timeouts.Heartbeat.
	idleNoticeAfter = 4
)

// idleFollowers delays the requests to followers that are up to date.
type idleFollowers struct {
	ctx       context.Context // releases all requests when it is done
	heartbeat time.Duration   // Timeouts.Heartbeat

	mu   sync.Mutex
	last uint64 // the last entry that this node has begun to write
	idle map[raft.ServerID]*idleFollower
}

// idleFollower is a follower that has the whole log and knows that it is committed.
type idleFollower struct {
	term         uint64
	heartbeatDue time.Time
	woken        chan struct{} // closed when the follower is no longer idle
}

func newIdleFollowers(ctx context.Context, heartbeat time.Duration) *idleFollowers {
	return &idleFollowers{ctx: ctx, heartbeat: heartbeat, idle: map[raft.ServerID]*idleFollower{}}
}

func isHeartbeat(req *raft.AppendEntriesRequest) bool {
	return req.PrevLogEntry == 0 && req.LeaderCommitIndex == 0 && len(req.Entries) == 0
}

// allCommitted reports whether req only says that the whole log is committed. The caller holds mu.
func (s *idleFollowers) allCommitted(req *raft.AppendEntriesRequest) bool {
	return len(req.Entries) == 0 && req.PrevLogEntry == s.last && req.LeaderCommitIndex == s.last && s.last > 0
}

// delay returns when req should be sent.
func (s *idleFollowers) delay(id raft.ServerID, req *raft.AppendEntriesRequest) {
	wait, woken := s.delayFor(id, req)
	if wait <= 0 {
		return
	}
	select {
	case <-time.After(wait):
	case <-woken:
	case <-s.ctx.Done():
	}
}

func (s *idleFollowers) delayFor(id raft.ServerID, req *raft.AppendEntriesRequest) (wait time.Duration, woken <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch f := s.idle[id]; {
	case f == nil || f.term != req.Term:
	case isHeartbeat(req):
		return time.Until(f.heartbeatDue), f.woken
	case s.allCommitted(req):
		return uptime.UntilTick(idleNoticeAfter * s.heartbeat), f.woken
	}
	return 0, nil
}

// nextHeartbeat returns when the heartbeat is due that follows a request which is sent now.
func (s *idleFollowers) nextHeartbeat() time.Time {
	return time.Now().Add(uptime.UntilTick(s.heartbeat / idleHeartbeats))
}

// finished records the outcome of a request. due is the result of nextHeartbeat when it was sent.
func (s *idleFollowers) finished(id raft.ServerID, req *raft.AppendEntriesRequest, accepted bool, due time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.idle[id]
	if f != nil && (!accepted || f.term != req.Term) {
		close(f.woken)
		delete(s.idle, id)
		f = nil
	}
	switch {
	case f != nil:
		f.heartbeatDue = due
	case accepted && s.allCommitted(req):
		s.idle[id] = &idleFollower{term: req.Term, heartbeatDue: due, woken: make(chan struct{})}
	}
}

// writing releases all requests, because the log is about to get entries up to index last.
func (s *idleFollowers) writing(last uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = last
	for _, f := range s.idle {
		close(f.woken)
	}
	clear(s.idle)
}

// wakingLog is a log store that wakes the idle followers before it writes.
type wakingLog struct {
	raft.LogStore
	followers *idleFollowers
}

// StoreLog implements raft.LogStore.
func (l wakingLog) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// StoreLogs implements raft.LogStore.
func (l wakingLog) StoreLogs(es []*raft.Log) error {
	if len(es) > 0 {
		l.followers.writing(es[len(es)-1].Index)
	}
	return l.LogStore.StoreLogs(es)
}

// IsMonotonic implements raft.MonotonicLogStore.
func (l wakingLog) IsMonotonic() bool {
	m, ok := l.LogStore.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}
