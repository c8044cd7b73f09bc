package systest

import "testing"

// A host gets a deleted group back as the hint says, with the disks in any order and a gap
// in their numbers: by a resynchronisation, and by a failback.
func TestADeletedGroupComesBack(t *testing.T) {
	b := newCommandBed(t)
	src, tgt := b.site.Source, b.site.Targets[0]
	atSite := func(args ...string) { t.Helper(); b.must(b.site.Call(b.ctx, tgt, nil, args...)) }
	c := b.image("c", 1<<20).Path
	b.atHost("disk", "add", groupName, c)
	b.disksAre(tgt, "a", "b", "c")
	b.atHost("disk", "remove", groupName, "b")
	b.disksAre(tgt, "a", "c")
	protect := []string{"protect", c, b.dir + "/a", "--group", groupName, "--set", "journal.segment=4MiB"}
	again := func() shot {
		b.put(b.source("c"), noise(b, 4096), 0)
		last := b.shoot(src)
		b.unused(groupName)
		b.atHost("group", "delete", groupName)
		b.refusal(src, "redoubt group protect "+groupName, protect...)
		atSite("group", "protect", groupName)
		b.atHost(protect...)
		b.inStateAt(tgt, "ResyncRequired")
		return last
	}
	first := again()
	atSite("resync", groupName)
	b.linked(groupName)
	b.equalSites(tgt)
	b.opens(tgt, first)

	last := again()
	atSite("failover", "unplanned", groupName, "--at", last.at.String())
	atSite("failover", "commit", groupName)
	b.inStateAt(src, "Fenced")
	atSite("reverse", groupName, "--wait")
	atSite("failback", groupName)
	b.matches(b.linked(groupName).Disks, last)
	b.reload() // it says hello once more
	b.put(b.source("c"), noise(b, 4096), 0)
	b.linked(groupName)
	b.equalSites(tgt)
}
