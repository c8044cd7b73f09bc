package service

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// This file enforces calls.QuorumRequired.

const (
	quorumPoll = 100 * time.Millisecond
	// minorityWait is how long a call waits while most voters are silent. It lets nodes that have
	// just been started be noticed.
	minorityWait = 2 * time.Second
	// electionWait is how long a call waits while most voters answer and none is the leader.
	electionWait = 15 * time.Second
	// confirmWait bounds the wait for a leader that is known to confirm its majority.
	confirmWait = 30 * time.Second
)

// withQuorum calls run if the master targets have a quorum, and cancels it if they lose it. op and
// object name the request in errors.
func withQuorum(ctx context.Context, node *cluster.Node, op, object string, run func(context.Context) error) error {
	watched, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() { cancel(awaitQuorumLoss(watched, node)) }()

	confirm, stop := context.WithTimeoutCause(watched, confirmWait, &noQuorum{
		why: fmt.Sprintf("the leader could not reach enough nodes within %s", confirmWait), remedy: checkNodesHint})
	defer stop()
	if err := confirmLeader(confirm, node); err != nil {
		if lost, ok := errors.AsType[*noQuorum](context.Cause(confirm)); ok {
			return &redoubt.Error{Op: op, Object: object, Err: lost, Hint: "nothing was changed or queued; " + lost.remedy + ", then try again"}
		}
		return err
	}
	err := run(watched)
	if lost, ok := errors.AsType[*noQuorum](context.Cause(watched)); ok && err != nil {
		return &redoubt.Error{Op: op, Object: object, Err: lost,
			Hint: "the quorum was lost during the request, which may have taken effect; " + lost.remedy + ", then check redoubt status and redoubt job list"}
	}
	return err
}

// confirmLeader is Barrier, but insists on a leader even if ctx is that of a call that only reads.
func confirmLeader(ctx context.Context, node *cluster.Node) error {
	for {
		err := node.Barrier(ctx)
		if _, ok := node.Leader(); ok || err != nil {
			return err
		}
		if err := uptime.Sleep(ctx, quorumPoll); err != nil {
			return err
		}
	}
}

// awaitQuorumLoss returns a *noQuorum when this node has been without a leader for longer than an
// election takes, or the error of ctx.
func awaitQuorumLoss(ctx context.Context, node *cluster.Node) error {
	for led := time.Now(); uptime.Sleep(ctx, quorumPoll) == nil; {
		if _, ok := node.Leader(); ok {
			led = time.Now()
		} else if q := node.Quorum(); quorumGone(q, time.Since(led)) {
			return describeQuorum(q)
		}
	}
	return ctx.Err()
}

// quorumGone reports whether a call that has seen no leader for the given time should give up.
func quorumGone(q cluster.Quorum, waited time.Duration) bool {
	if inMinority := 2*len(q.Silent) >= q.Voters; q.Lost && inMinority {
		return waited >= minorityWait
	}
	return waited >= electionWait
}

const checkNodesHint = "check that the nodes are running and can reach each other"

func describeQuorum(q cluster.Quorum) *noQuorum {
	e := &noQuorum{why: fmt.Sprintf("the secondary site has had no leader for %s", q.Leaderless.Round(time.Second)), remedy: checkNodesHint}
	if len(q.Silent) > 0 {
		var names []string
		for _, id := range q.Silent {
			names = append(names, string(id))
		}
		e.why += fmt.Sprintf(", and %d of %d nodes do not respond", len(names), q.Voters)
		e.remedy = "start redoubtd on " + strings.Join(names, ", ") + " (if they are permanently lost, see redoubt node alone --help)"
	}
	return e
}

// noQuorum is the error of a call that the master targets cannot agree on.
type noQuorum struct{ why, remedy string }

func (e *noQuorum) Error() string { return "no quorum: " + e.why }
func (e *noQuorum) Unwrap() error { return redoubt.ErrUnavailable }
