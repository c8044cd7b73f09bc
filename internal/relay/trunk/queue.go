package trunk

import (
	"cmp"
	"slices"
)

const (
	// queueDepth is how many pieces a lane may have waiting: with one it would miss its turns.
	queueDepth = 3
	// urgentRun is how many urgent pieces go before another one may: a host that always calls
	// itself urgent stops nobody.
	urgentRun = 15
)

// turn is the virtual time at which a host or lane is due.
type turn struct{ due int64 }

// queue orders pieces by start-time fair queueing, among hosts and then among the lanes of
// each. Who was idle goes next, and has saved nothing up.
type queue struct {
	pieces []*piece // as they came
	clock  int64    // virtual time among hosts
	rushed int      // urgent pieces in a row
}

func (q *queue) push(p *piece) {
	l := p.lane
	l.due, l.host.due = max(l.due, l.host.clock), max(l.host.due, q.clock)
	l.queued++
	q.pieces = append(q.pieces, p)
}

// pop takes the piece whose turn it is, if there is one.
func (q *queue) pop(onlyUrgent bool) *piece {
	i, other := q.first(true), q.first(false)
	switch {
	case other >= 0 && !onlyUrgent && (i < 0 || q.rushed >= urgentRun):
		i, q.rushed = other, 0
		l := q.pieces[i].lane
		q.clock, l.host.clock = l.host.due, l.due
	case i >= 0:
		q.rushed++
	default:
		return nil
	}
	p := q.pieces[i]
	q.pieces = slices.Delete(q.pieces, i, i+1)
	p.lane.queued--
	p.lane.dequeued.raise()
	return p
}

// first returns the index of the piece that is due first, or -1. Urgent ones go as they came.
func (q *queue) first(urgent bool) int {
	at, best := -1, (*Lane)(nil)
	for i, p := range q.pieces {
		if l := p.lane; l.urgent == urgent && (best == nil || !urgent && cmp.Or(l.host.due-best.host.due, l.due-best.due) < 0) {
			at, best = i, l
		}
	}
	return at
}

// charge puts a lane's next turn off by what its piece has cost.
func (q *queue) charge(l *Lane, cost int64) {
	if !l.urgent {
		l.due += cost
		l.host.due += cost
	}
}

func (q *queue) drop(l *Lane) {
	q.pieces = slices.DeleteFunc(q.pieces, func(p *piece) bool { return p.lane == l })
	l.queued = 0
}
