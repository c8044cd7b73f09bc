package guestfs

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sort"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
)

// memoryNode is a file, or a directory of files.
type memoryNode struct {
	Node
	info    Info
	content string
	entries map[string]*memoryNode
}

func (n *memoryNode) Info() Info { return n.info }

func (n *memoryNode) EachData(fn func(uint64, []byte) error) error { return fn(0, []byte(n.content)) }

func (n *memoryNode) List(string, int) (out []Node, _ bool, _ error) {
	for _, name := range slices.Sorted(maps.Keys(n.entries)) {
		e := *n.entries[name]
		e.info.Name = name
		out = append(out, &e)
	}
	return out, false, nil
}

// simulatedHistory has a simulated clock. Point i has nodes[i].
type simulatedHistory struct {
	nodes []*memoryNode
	times []time.Time
	now   time.Time
	opens int
}

func newHistory() *simulatedHistory { return &simulatedHistory{now: time.Unix(1e9, 1)} }

// hold makes n the state on the disk for a time, during which other files are written too.
func (h *simulatedHistory) hold(n *memoryNode, d time.Duration) {
	const writes = 20
	for range writes {
		h.nodes, h.times, h.now = append(h.nodes, n), append(h.times, h.now), h.now.Add(d/writes)
	}
}

// file returns a file that was changed just now.
func (h *simulatedHistory) file(content string) *memoryNode {
	return &memoryNode{info: Info{Mode: Regular, Size: int64(len(content)), Modified: h.now, Changed: h.now}, content: content}
}

// withTimes returns content with the times of another file.
func withTimes(content string, of *memoryNode) *memoryNode {
	n := &memoryNode{info: of.info, content: content}
	n.info.Size = int64(len(content))
	return n
}

func (h *simulatedHistory) Time(point int) time.Time {
	if point == len(h.times) {
		return h.now
	}
	return h.times[point]
}

func (h *simulatedHistory) Before(t time.Time) int {
	return sort.Search(len(h.times), func(i int) bool { return h.times[i].After(t) }) - 1
}

func (h *simulatedHistory) Open(point int, fn func(Node) error) error {
	if h.opens++; h.nodes[point] == nil {
		return redoubt.ErrNotFound
	}
	return fn(h.nodes[point])
}

func (h *simulatedHistory) search() *Search {
	return &Search{History: h, Last: len(h.nodes) - 1, Samples: 32, Limit: 256}
}

// describe returns the content at the point of each version. It marks those that are unsettled.
func (h *simulatedHistory) describe(versions []Version, err error) string {
	var out []string
	for _, v := range must(versions, err) {
		switch n := h.nodes[v.Point]; {
		case n == nil:
			out = append(out, "-")
		case v.Unsettled:
			out = append(out, n.content+"*")
		default:
			out = append(out, n.content)
		}
	}
	return strings.Join(out, " ")
}

func TestVersionsAreStatesThatRested(t *testing.T) {
	const moment, year = 10 * time.Millisecond, 365 * 24 * time.Hour
	for name, c := range map[string]struct {
		changes               func(h *simulatedHistory, old *memoryNode)
		all, newest, previous string
	}{
		"data before times": {func(h *simulatedHistory, old *memoryNode) {
			changed := h.file("new")
			h.hold(withTimes("new", old), 5*time.Second)
			h.hold(changed, year)
		}, "old new", "new", "old new"},
		"times before data": {func(h *simulatedHistory, _ *memoryNode) {
			changed := h.file("new")
			h.hold(withTimes("old", changed), 30*time.Second)
			h.hold(changed, time.Hour)
		}, "old new", "new", "old new"},
		"data before size": {func(h *simulatedHistory, old *memoryNode) {
			changed := h.file("longer")
			h.hold(old, 30*time.Second)
			h.hold(withTimes("lon", old), 5*time.Second)
			h.hold(changed, time.Hour)
		}, "old longer", "longer", "old longer"},
		"empty until it is synced": {func(h *simulatedHistory, _ *memoryNode) {
			h.hold(h.file(""), moment)
			changed := h.file("new")
			h.hold(withTimes("", changed), 30*time.Second)
			h.hold(changed, time.Hour)
		}, "old new", "new", "old new"},
		"half done, and just synced": {func(h *simulatedHistory, _ *memoryNode) {
			h.hold(h.file("nld"), RestTime-moment)
			h.hold(h.file("new"), moment)
		}, "old new*", "new*", "old new*"},
		"undone": {func(h *simulatedHistory, _ *memoryNode) {
			h.hold(h.file("new"), RestTime)
			h.hold(h.file("old"), year)
		}, "old new old", "old", "new old"},
		"changed, truncated and deleted": {func(h *simulatedHistory, _ *memoryNode) {
			h.hold(h.file("new"), moment)
			h.hold(h.file(""), moment)
			h.hold(nil, time.Hour)
		}, "old new* -", "old new* -", "-"},
		"never rested": {func(h *simulatedHistory, _ *memoryNode) {
			clear(h.nodes)
			h.hold(h.file("brief"), moment)
			h.hold(h.file(""), moment)
			h.hold(h.file("new"), time.Hour)
		}, "- new", "new", "brief* new"},
		"short-lived": {func(h *simulatedHistory, _ *memoryNode) {
			clear(h.nodes)
			h.hold(h.file("new"), moment)
			h.hold(nil, year)
		}, "- new* -", "- new* -", "-"},
		"too large to read": {func(h *simulatedHistory, old *memoryNode) {
			changed := h.file("old")
			old.info.Size, changed.info.Size = 100<<30, 100<<30
			h.hold(old, 20*time.Second)
			mixed := *old // Its new data lies beyond what is compared.
			h.hold(&mixed, 5*time.Second)
			h.hold(changed, time.Hour)
			for _, v := range must(h.search().All()) {
				if h.nodes[v.Point] == &mixed {
					t.Error("a version of a large file has the data of the next")
				}
			}
		}, "old old", "old", "old old"},
	} {
		h := newHistory()
		old := h.file("old")
		h.hold(old, year)
		c.changes(h, old)
		s := h.search()
		all, newest, previous := h.describe(s.All()), h.describe(h.search().Newest()), h.describe(h.search().Previous(len(h.nodes)))
		if all != c.all || newest != c.newest || previous != c.previous || s.Sampled {
			t.Errorf("%s: all: %q, newest: %q, previous: %q, sampled: %t", name, all, newest, previous, s.Sampled)
		}
	}
}

func TestVersionsOfAFileThatNeverRests(t *testing.T) {
	for _, commits := range []int{120, 10000} {
		h := newHistory()
		for i := range commits {
			h.hold(h.file(fmt.Sprintf("%05d", i)), 100*time.Millisecond)
		}
		s := h.search()
		versions := must(s.All())
		if len(versions) < 4 || slices.ContainsFunc(versions, func(v Version) bool { return !v.Unsettled }) || s.Sampled != (commits > 120) || h.opens > s.Limit {
			t.Errorf("%d commits: %s, sampled: %t, %d points examined", commits, h.describe(versions, nil), s.Sampled, h.opens)
		}
		if previous := must(h.search().Previous(len(h.nodes))); len(previous) != 2 {
			t.Errorf("%d commits: previous: %s", commits, h.describe(previous, nil))
		}
	}
}

func TestPointsWithinAndBeforeAChange(t *testing.T) {
	h := newHistory()
	h.hold(h.file("old"), time.Hour)
	clean := len(h.nodes) - 1
	h.hold(h.file("half"), 10*time.Millisecond)
	half := len(h.nodes) - 5
	h.hold(h.file("new"), RestTime)
	h.hold(h.file("newer"), time.Hour)
	for point, n := range h.nodes {
		if got := must(h.search().BeingWritten(point)); got && n.content != "half" || point == half && !got {
			t.Errorf("%q at point %d: being written: %t", n.content, point, got)
		}
	}
	s := h.search()
	if s.Last = half; h.nodes[must(s.Rested())].content != "old" {
		t.Error("the point before the change was not found")
	}
	if got := h.describe(h.search().Previous(clean)); got != "old newer" {
		t.Errorf("with suspected points, previous: %q", got)
	}
}

func TestDeletedTreeComesFromBeforeTheDeletions(t *testing.T) {
	for _, c := range []struct {
		rest, step time.Duration
		busy       bool // a file in the tree is written until it is deleted
	}{{time.Hour, time.Millisecond, false}, {time.Hour, 30 * time.Second, false}, {time.Millisecond, time.Second, false}, {time.Hour, 5 * time.Second, true}, {time.Second, time.Second, true}} {
		h, entries := newHistory(), map[string]*memoryNode{}
		hold := func(d time.Duration) {
			if c.busy && entries["30"] != nil {
				entries["30"] = h.file("log")
			}
			h.hold(&memoryNode{info: Info{Mode: Directory, Modified: h.now}, entries: maps.Clone(entries)}, d)
		}
		h.hold(nil, time.Hour)
		entries["deleted long before"] = h.file("x")
		hold(time.Hour)
		delete(entries, "deleted long before")
		hold(time.Hour)
		for i := range 100 {
			entries[fmt.Sprint(i)] = h.file("x")
			hold(time.Millisecond)
		}
		hold(c.rest)
		want := len(h.nodes) - 1
		for i := range 100 {
			delete(entries, fmt.Sprint(i))
			hold(c.step)
		}
		if c.step == time.Second { // The directory stays, empty.
			hold(time.Hour)
		} else {
			h.hold(nil, time.Hour)
		}
		for _, find := range []func() ([]Version, error){h.search().Newest, h.search().All} {
			versions := must(find())
			if v := versions[len(versions)-2]; v.Point != want || v.Deletion.Entries != 100 || v.Deletion.Incomplete {
				t.Errorf("%+v: %+v, want point %d", c, v.Deletion, want)
			}
		}
	}
}

// The changes before a deletion make the tree shrink too, but it must come back with all of them.
func TestDeletedTreeHasItsLastChanges(t *testing.T) {
	for seed := range uint64(450) {
		h, entries, rng := newHistory(), map[string]*memoryNode{}, rand.New(rand.NewPCG(seed, 0))
		var modified time.Time
		set := func(name string, n *memoryNode, d time.Duration) {
			if n == nil || entries[name] == nil {
				modified = h.now
			}
			if entries[name] = n; n == nil {
				delete(entries, name)
			}
			h.hold(&memoryNode{info: Info{Mode: Directory, Modified: modified}, entries: maps.Clone(entries)}, d)
		}
		const moment = 20 * time.Millisecond
		pause := func() time.Duration { return RestTime + time.Duration(rng.Int64N(int64(2*time.Second))) }
		h.hold(nil, time.Hour)
		for i := range 1 + rng.IntN(30) {
			entries[fmt.Sprint(i)] = h.file("x")
		}
		set("file", h.file("x"), []time.Duration{time.Second, time.Hour}[rng.IntN(2)])
		for i := range rng.IntN(8) {
			switch rng.IntN(4) {
			case 0:
				set("file", h.file("x"), pause())
			case 1:
				set("journal", h.file("x"), moment)
				set("file", h.file("x"), moment)
				set("journal", nil, pause())
			case 2:
				set("file", nil, pause())
				set("file", h.file("x"), pause())
			case 3:
				set(fmt.Sprint("new", i), h.file("x"), pause())
			}
		}
		want, names := len(h.nodes)-1, slices.Sorted(maps.Keys(entries))
		for _, i := range rng.Perm(len(names)) {
			set(names[i], nil, pause()-RestTime)
		}
		last := len(h.nodes) - 1
		h.hold(nil, time.Hour)
		if d := must(h.search().BeforeDeletion(last)); d.Point != want || d.Incomplete {
			t.Errorf("seed %d: %+v, want point %d", seed, d, want)
		}
	}
}
