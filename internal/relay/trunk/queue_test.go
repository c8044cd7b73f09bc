package trunk

import "testing"

// serve keeps lanes busy with pieces of these costs for n turns, and returns what each got.
func serve(q *queue, n int, costs map[*Lane]int64) map[*Lane]int64 {
	got := map[*Lane]int64{}
	for range n {
		for l := range costs {
			for l.queued < queueDepth {
				q.push(&piece{lane: l})
			}
		}
		l := q.pop(false).lane
		q.charge(l, costs[l])
		got[l] += costs[l]
	}
	return got
}

func TestFairByHostThenGroup(t *testing.T) {
	q, crowded := &queue{}, &host{}
	a, b, alone, late := &Lane{host: crowded}, &Lane{host: crowded}, &Lane{host: &host{}}, &Lane{host: &host{}}
	even := func(what string, x, y int64) {
		if max(x-y, y-x) > 128 {
			t.Errorf("%s: %d against %d", what, x, y)
		}
	}
	costs := map[*Lane]int64{a: 64, b: 5, alone: 20}
	got := serve(q, 3000, costs)
	even("groups", got[a], got[b])
	even("hosts", got[a]+got[b], got[alone])

	costs[late] = 30
	if serve(q, 3, costs)[late] == 0 {
		t.Error("an idle host waits for more than a piece of each other one")
	}
	got = serve(q, 3000, costs)
	even("a host that was idle", got[late], got[alone])

	late.urgent = true
	if got = serve(q, urgentRun, costs); len(got) != 1 || got[late] == 0 {
		t.Error("an urgent lane waits")
	}
	if serve(q, 1, costs)[late] != 0 {
		t.Error("an urgent lane takes all")
	}
}

func TestWindowKeepsRoomForSmallDeltas(t *testing.T) {
	s := &session{}
	for range 100 {
		for l := (&Lane{s: s, host: &host{}}); l.admits(maxWeight); {
			l.hold(maxWeight)
		}
	}
	if l := (&Lane{s: s, host: &host{}}); s.held == 0 || !l.admits(smallWeight) {
		t.Errorf("large deltas hold %d bytes", s.held)
	}
}
