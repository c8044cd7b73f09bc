package store

import "testing"

func TestSiteFlush(t *testing.T) {
	b := newBed(t)
	b.create()
	expect := func(want bool, when string) {
		t.Helper()
		g, _ := b.node.Catalog().Group("g")
		if got, err := b.s.SiteFlush(&g); got != want || err != nil {
			t.Fatalf("%s: got %v, %v; want %v", when, got, err, want)
		}
	}
	expect(false, "at an upgraded site")
	b.must(b.put("name: gold\nmatch: {groups: {tier: gold}}\nproduction: {flush: site}", Order{}))
	expect(false, "with a policy for other groups")
	b.report("h", "gold")
	expect(true, "with a matching policy")
	b.report("h", "")
	expect(true, "after the host was reinstalled")

	b.report("h", "bronze")
	b.must(b.node.Amend(b.Context(), DefaultToSiteFlush))
	expect(true, "at a new site")
	b.must(b.put("name: fast\nproduction: {flush: node}", Order{}))
	expect(false, "with a policy that opts out")
	if b.put("name: typo\nproduction: {flush: cluster}", Order{}) == nil {
		t.Error("an unknown value was accepted")
	}
}
