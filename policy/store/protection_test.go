package store

import (
	"errors"
	"maps"
	"slices"
	"testing"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/policy"
	"github.com/redoubt-dr/redoubt/timeline"
)

const goldKeys = "archive: {keep: 90d}, checks: [{script: fsck}], rpo: 30s, shutdown_grace: 5m"

var gold = policy.Protection{policy.KeyArchive: "latest every 1d for 90d", policy.KeyChecks: "fsck of latest every 1d", policy.KeyRPO: "30s", policy.KeyShutdownGrace: "5m"}

// newGold is a site with a delay, whose group g has the protection gold.
func newGold(t *testing.T) *bed {
	b := newBed(t)
	b.s.o.Delays = func(*catalog.Catalog) bool { return true }
	b.must(b.put("{name: gold, match: {hosts: {env: prod}, groups: {tier: gold}}, "+goldKeys+"}", Order{}))
	_, _, err := b.s.Label(t.Context(), "h", policy.Labels{"env": "prod"}, nil, Order{})
	b.must(err)
	b.create()
	b.report("h", "gold")
	_, err = b.s.Delete(t.Context(), "gold", Order{})
	b.is(err, redoubt.ErrState) // A node may still run an older version.
	b.must(b.node.RecordUpgrade(t.Context()))
	return b
}

func (b *bed) protects(want policy.Protection) {
	b.Helper()
	for range 2 {
		g, _ := b.node.Catalog().Group("g")
		of, err := b.s.protections()
		if got := of(&g); err != nil || !maps.Equal(got, want) {
			b.Fatalf("got the protection %v (%v), want %v", got, err, want)
		}
		b.must(b.s.settle(b.Context()))
	}
}

func TestNoRouteWeakensProtection(t *testing.T) {
	for name, weaken := range map[string]func(*bed){
		"typing error": func(b *bed) {
			b.must(b.put("{name: gold, match: {groups: {teir: gold}}, "+goldKeys+"}", Order{}))
		},
		"stronger policy": func(b *bed) {
			b.must(b.put("{name: tin, priority: 1, archive: {every: 0s}, checks: [], rpo: 0s, shutdown_grace: 15m, detection_off: [g]}", Order{}))
		},
		"deleted policy": func(b *bed) {
			_, err := b.s.Delete(b.Context(), "gold", Order{})
			b.must(err)
		},
		"host's label": func(b *bed) {
			_, _, err := b.s.Label(b.Context(), "h", nil, []string{"env"}, Order{})
			b.must(err)
		},
		"group's label":   func(b *bed) { b.report("h", "tin") },
		"protected again": func(b *bed) { b.report("h", ""); b.report("h", "tin") },
		"removed host": func(b *bed) {
			b.must(b.s.settle(b.Context()))
			b.propose(catalog.PutDocuments{Documents: []catalog.Document{{Kind: labelTable.Kind, Name: "h", Version: b.node.Catalog().Document(labelTable.Kind, "h").Version}}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newGold(t)
			weaken(b)
			b.protects(gold)
			e, err := b.s.Explain(t.Context(), "g")
			b.must(err)
			for key, value := range gold {
				if !slices.ContainsFunc(e.Settings, func(x policy.Setting) bool { return x.Key == key && x.InForce == value && x.State == policy.Held }) {
					t.Errorf("%s is not explained as held: %+v", key, e.Settings)
				}
			}

			_, err = b.s.AcceptOnly(t.Context(), func(c Change) bool { return c.Key == policy.KeyArchive })
			b.must(err)
			g, _ := b.node.Catalog().Group("g")
			schedules, _ := b.s.ArchiveSchedules()
			if schedules(&g).Every != 0 || b.s.RPOTargets()(&g) != gold.RPO() {
				t.Error("accepting one change did not put exactly that into force")
			}
			_, err = b.s.Accept(t.Context(), []string{"g"}, false)
			held, unreadable := b.s.HeldBack()
			if errors.Join(err, unreadable) != nil || len(held) > 0 {
				t.Errorf("after the acceptance, the site holds %v back (%v)", held, err)
			}
		})
	}
}

func TestWithoutSafeguardsOnlyOperatorsWeaken(t *testing.T) {
	b := newGold(t)
	b.s.o.Delays = nil
	b.report("h", "tin")
	b.protects(gold)
	b.report("h", "gold")
	changes, err := b.s.Delete(t.Context(), "gold", Order{})
	b.must(err)
	b.protects(policy.Protection{})
	if got := DescribeWeakenings(changes); len(got) != len(gold) || got[0] != "stop archiving group g" {
		t.Errorf("the changes are described as %q", got)
	}
}

func TestFirstLabelsChooseProtectionFreely(t *testing.T) {
	b := newBed(t)
	b.must(b.put("{name: tin, match: {groups: {tier: tin}}, rpo: 1h}", Order{}))
	b.create()
	b.protects(policy.Protection{})
	b.report("h", "tin")
	b.protects(policy.Protection{policy.KeyRPO: "1h"})
}

func TestEditsAreJudgedByTheirResult(t *testing.T) {
	b := newBed(t)
	b.create()
	b.must(b.put("{name: high, priority: 2, rpo: 30s, retention: '"+long+"'}", Order{}))
	_, without, err := PutEdit([]byte("{name: high, priority: 2}"), 0)
	b.must(err)
	_, moved, err := PutEdit([]byte("{name: low, rpo: 30s, retention: '"+long+"'}"), 0)
	b.must(err)
	_, err = b.s.Edit(t.Context(), "edit", "", Order{}, without)
	b.is(err, redoubt.ErrState)
	_, err = b.s.Edit(t.Context(), "edit", "", Order{}, moved, DeleteEdit("absent"))
	b.is(err, redoubt.ErrNotFound)
	_, err = b.s.Record(t.Context(), "low")
	b.is(err, redoubt.ErrNotFound)
	changes, err := b.s.Edit(t.Context(), "edit", "", Order{}, without, moved)
	if err != nil || len(changes) > 0 {
		t.Fatalf("moving the keys to another policy changes %v (%v)", changes, err)
	}
	b.keeps(long, policy.Applied)
}

func TestAPolicyThatStopsMatchingIsReported(t *testing.T) {
	b := newGold(t)
	b.must(b.put("{name: unused, match: {groups: {tier: tin}}}", Order{}))
	for _, step := range []struct {
		label string
		want  int
	}{{"teir", 1}, {"tier", 0}} {
		b.must(b.put("{name: gold, match: {groups: {"+step.label+": gold}}, "+goldKeys+"}", Order{}))
		b.protects(gold)
		if got := b.s.Unmatched(); len(got) != step.want {
			t.Errorf("with the label %s, the unmatched policies are %v", step.label, got)
		}
	}
}

func TestAHostPreviewsOnlyItsOwnGroups(t *testing.T) {
	b := newGold(t)
	b.report("h", "")
	for _, c := range []struct {
		host, tier string
		want       int
	}{{"h", "tin", len(gold)}, {"h", "gold", 0}, {"other", "tin", 0}} {
		got, err := b.s.preview(t.Context(), c.host, policy.Relabelling{Group: "g", Set: policy.Labels{"tier": c.tier}})
		if err != nil || len(got) != c.want {
			t.Errorf("%+v: got %q, %v", c, got, err)
		}
	}
}

func TestRemovingALockFromAPolicyHasNoEffect(t *testing.T) {
	b := newBed(t)
	b.create()
	b.must(b.put("{name: p, retention_lock: 14d}", Order{}))
	b.must(errors.Join(b.s.settle(t.Context()), b.s.settle(t.Context())))
	changes, err := b.s.Delete(t.Context(), "p", Order{DryRun: true})
	if err != nil || len(changes) != 1 || changes[0].Void == "" {
		t.Errorf("the preview is %+v (%v)", changes, err)
	}
}

func TestRevertingATypingErrorWeakensNothing(t *testing.T) {
	const year = "every=1h,1s=1d,1h=30d,1d=365d,bookmarks=365d" // The default has a tier that this lacks.
	text := func(label string) string {
		return "{name: p, match: {groups: {" + label + ": tin}}, rpo: 5m, retention: '" + year + "'}"
	}
	b := newBed(t)
	b.s.o.Delays = func(*catalog.Catalog) bool { return true }
	b.must(errors.Join(b.node.RecordUpgrade(t.Context()), b.put(text("tier"), Order{})))
	b.create()
	b.report("h", "tin")
	for _, route := range []struct{ mistake, revert func() }{
		{func() { b.must(b.put(text("teir"), Order{Shorten: true})) }, func() { b.must(b.put(text("tier"), Order{})) }},
		{func() { b.report("h", "tni") }, func() { b.report("h", "tin") }},
	} {
		route.mistake()
		b.keeps("every=1h,1s=1d,1m=3d,1h=30d,1d=365d,bookmarks=365d", policy.Held)
		route.revert()
		b.keeps(year, policy.Applied)
		if held, err := b.s.HeldBack(); err != nil || len(held) > 0 {
			t.Fatalf("the site still holds %v back (%v)", held, err)
		}
	}

	// What the group has kept for longer is its own.
	b.must(b.put(text("teir"), Order{Shorten: true}))
	b.now = b.now.Add(revertWithin)
	b.is(b.put(text("tier"), Order{}), redoubt.ErrState)
}

func TestALengthenedGroupStillFollowsPolicies(t *testing.T) {
	b := newBed(t)
	b.create()
	year, err := timeline.ParsePolicy("every=1m,1d=365d")
	b.must(errors.Join(err, b.s.Lengthen(t.Context(), "g", year)))
	b.keeps("every=15m,1s=1d,1m=3d,1h=14d,1d=365d,bookmarks=60d", policy.Held)
	b.must(b.put("{name: p, retention: 'every=400d,bookmarks=400d'}", Order{}))
	b.keeps("every=400d,bookmarks=400d", policy.Applied)
}
