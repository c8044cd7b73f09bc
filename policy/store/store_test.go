package store

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/policy"
	"github.com/redoubt-dr/redoubt/timeline"
)

const (
	short = "every=1m,bookmarks=1m"
	usual = "every=15m,1s=1d,1m=3d,1h=14d,1d=60d,bookmarks=60d"
	long  = "every=90d,bookmarks=90d"
)

func forTier(tier, retention string) string {
	return fmt.Sprintf("name: %s\nmatch: {groups: {tier: %[1]s}}\nretention: %s\n", tier, retention)
}

// newTiers is a bed with the policies gold and tin, and a new group.
func newTiers(t *testing.T) *bed {
	b := newBed(t)
	b.must(b.put(forTier("gold", long), Order{}))
	b.must(b.put(forTier("tin", short), Order{}))
	b.create()
	return b
}

func TestLabelsOfAGroupNeverShortenRetention(t *testing.T) {
	b := newTiers(t)
	b.report("h", "gold")
	b.report("h", "tin") // before the owner has looked
	b.keeps(long, policy.Held)
	b.report("h", "none")
	b.keeps(long, policy.Held)
	b.report("h", "")
	b.report("h", "tin")
	b.keeps(long, policy.Held)

	b.must(b.put(forTier("tin", short)+"bookmark_every: 1h\n", Order{Shorten: true})) // not about retention
	_, err := b.s.Accept(t.Context(), []string{"g"}, true)
	b.must(err)
	b.keeps(long, policy.Held)
	_, err = b.s.Accept(t.Context(), []string{"g", "g"}, false)
	b.must(err)
	b.keeps(short, policy.Applied)
}

func TestFirstLabelsOfANewGroupChooseFreely(t *testing.T) {
	b := newTiers(t)
	b.report("other", "tin")
	b.keeps(usual, "")
	b.report("h", "tin")
	b.keeps(short, policy.Applied)
	b.report("h", "gold")
	b.keeps(long, policy.Applied)
	b.report("h", "") // deleted on the host
	b.keeps(long, policy.Applied)
}

func TestFirstLabelsOfAnOldGroupOnlyLengthen(t *testing.T) {
	b := newTiers(t)
	b.must(b.put(forTier("archive", "every=1m,1d=365d"), Order{}))
	b.now = b.now.Add(youth)
	b.report("h", "archive")
	b.keeps("every=15m,1s=1d,1m=3d,1h=14d,1d=365d,bookmarks=60d", policy.Held)
}

func TestOperatorsShortenOnPurposeOnly(t *testing.T) {
	const prod = "name: prod\nmatch: {hosts: {env: prod}}\nretention: "
	for name, c := range map[string]struct {
		do    func(*bed, Order) error
		then  string
		state policy.State
	}{
		"put":    {func(b *bed, o Order) error { return b.put(prod+short, o) }, short, policy.Applied},
		"delete": {func(b *bed, o Order) error { _, err := b.s.Delete(b.Context(), "prod", o); return err }, usual, ""},
		"label": {func(b *bed, o Order) error {
			_, _, err := b.s.Label(b.Context(), "h", nil, []string{"env"}, o)
			return err
		}, usual, ""},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t)
			b.create()
			b.must(b.put(prod+long, Order{}))
			_, _, err := b.s.Label(t.Context(), "h", policy.Labels{"env": "prod"}, nil, Order{})
			b.must(err)
			b.is(c.do(b, Order{}), redoubt.ErrState)
			b.must(c.do(b, Order{DryRun: true, Shorten: true}))
			b.keeps(long, policy.Applied)
			b.must(c.do(b, Order{Shorten: true}))
			b.keeps(c.then, c.state)
		})
	}
}

// As when the host is removed from the site.
func TestLostLabelsOfAHostShortenNothing(t *testing.T) {
	b := newBed(t)
	b.create()
	b.must(b.put("name: prod\nmatch: {hosts: {env: prod}}\nretention: "+long, Order{}))
	for _, step := range []struct {
		labels string
		state  policy.State
	}{{`{"env":"prod"}`, policy.Applied}, {"", policy.Held}} {
		doc := b.node.Catalog().Document(labelTable.Kind, "h")
		doc.Body = []byte(step.labels)
		b.propose(catalog.PutDocuments{Documents: []catalog.Document{doc}})
		b.keeps(long, step.state)
	}
}

func TestChosenRetentionWins(t *testing.T) {
	b := newTiers(t)
	b.report("h", "gold")
	b.propose(catalog.SetPolicy{Group: "g", Policy: timeline.DefaultPolicy()})
	b.keeps(usual, policy.Deviation)
	b.must(b.put(forTier("gold", short), Order{}))
	b.keeps(usual, policy.Deviation)
}

func TestVersions(t *testing.T) {
	b := newBed(t)
	text := func(n int) string { // as large as may be
		head := fmt.Sprintf("name: p\npriority: %d\n", n)
		return head + strings.Repeat("#", policy.MaxText-len(head))
	}
	const last = maxVersions + 2
	for n := 1; n <= last; n++ {
		b.must(b.put(text(n), Order{}))
	}
	b.must(b.put(text(last), Order{}))
	b.is(b.put(text(1)+"#", Order{}), redoubt.ErrInvalid)
	_, _, err := b.s.Put(t.Context(), []byte(text(1)), last-1, Order{})
	b.is(err, redoubt.ErrExists)
	_, err = b.s.Delete(t.Context(), "p", Order{})
	b.must(err)
	_, err = b.s.Delete(t.Context(), "p", Order{})
	b.is(err, redoubt.ErrNotFound)
	r, err := b.s.Record(t.Context(), "p")
	b.must(err)
	p, _, err := b.s.Put(t.Context(), r.Versions[0].Text, last+1, Order{})
	b.must(err)
	if len(r.Versions) != maxVersions || p.Priority != 4 || p.Version != last+2 {
		t.Errorf("%d versions; the oldest again is %+v", len(r.Versions), p)
	}
}

// lagging is a node whose catalog gets a change only when it waits for the leader.
type lagging struct {
	Cluster
	catchUp func() error
}

func (l lagging) Barrier(context.Context) error { return l.catchUp() }

func TestLaggingNodeGivesNoOlderEdition(t *testing.T) {
	b := newBed(t)
	b.must(b.put("name: p", Order{}))
	b.must(b.put("{name: elsewhere, match: {hosts: {env: lab}}}", Order{}))
	s := New(Options{Cluster: lagging{b.node, func() error { return b.put("{name: p, priority: 1}", Order{}) }}})
	a, err := s.fetch(t.Context(), "h", policy.Question{Have: "a newer one"})
	b.must(err)
	if got := a.Edition.Policies; len(got) != 1 || got[0].Version != 2 {
		t.Fatal(got)
	}
	if a, err = s.fetch(t.Context(), "h", policy.Question{Have: a.Digest}); err != nil || a.Edition != nil {
		t.Errorf("nothing has changed: %+v, %v", a, err)
	}
}

func TestReportsAreBounded(t *testing.T) {
	b := newBed(t)
	for _, bad := range []policy.Alike{
		{Names: make([]string, maxReported+1)},
		{Names: []string{strings.Repeat("g", catalog.MaxDocument)}},
		{Group: policy.Group{Labels: policy.Labels{"a": "b c"}}},
		{Group: policy.Group{Failed: map[string]string{"journal.max": "two\nlines"}}},
	} {
		b.is(b.s.report(t.Context(), "h", policy.Report{bad}), redoubt.ErrInvalid)
	}
	b.report("h", "gold")
	b.is(b.s.report(t.Context(), "h", nil), redoubt.ErrUnavailable)
	b.must(b.s.report(t.Context(), "other", nil))
	_, err := forHosts(b.s.fetch)(t.Context(), pki.Identity{Role: pki.RoleViewer, Name: "h"}, policy.Question{})
	b.is(err, redoubt.ErrDenied)
}

func TestLaterFormatStopsPruning(t *testing.T) {
	b := newBed(t)
	b.propose(catalog.PutDocuments{Documents: []catalog.Document{{Kind: allotmentTable.Kind, Name: "u", Body: []byte(`{"format":2}`)}}})
	_, err := Allotted(b.node.Catalog(), &catalog.Group{UUID: "u"})
	b.is(err, redoubt.ErrVersion)
}

func TestChecksComeWhenDue(t *testing.T) {
	b := newBed(t)
	b.create()
	b.must(b.put("{name: p, checks: [{script: fsck, every: 1h}]}", Order{}))
	runs, outcome := 0, redoubt.ErrUnavailable
	b.s.o.Check = func(context.Context, redoubt.GroupID, policy.Check) error { runs++; return outcome }
	s := &schedule{b.s, map[groupCheck]rest{}}
	after := func(d time.Duration, want int) {
		t.Helper()
		b.now = b.now.Add(d)
		if b.must(s.round(t.Context())); runs != want {
			t.Fatalf("%d runs, want %d", runs, want)
		}
	}
	after(0, 0) // there is no point yet
	b.propose(catalog.CommitSegments{Batches: []catalog.SegmentBatch{{Group: "g", OwnerTerm: 1, Epoch: 1, Segments: []catalog.Segment{
		{Epoch: 1, First: 1, Last: 1, FirstTime: 1, LastTime: 1, Size: 64, HeadLen: 32, ShardSize: 64, K: 1, Nodes: []redoubt.NodeID{"n1"}, Stored: 1, Baseline: 1}}}}})
	after(0, 1)
	after(firstRetry, 2)
	after(firstRetry, 2)
	outcome = nil
	after(time.Minute, 3)
	after(59*time.Minute, 3)
	after(time.Minute, 4)
	b.propose(catalog.PutCheck{Group: "g", Check: catalog.Check{ID: "c", Position: redoubt.Position{Epoch: 1, LSN: 1}, Time: b.now.UnixNano(), Script: "fsck", Node: "n1", Receipt: []byte("r")}})
	clear(s.rest) // another owner
	after(time.Minute, 4)
	after(time.Hour, 5)
}
