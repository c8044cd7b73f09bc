package move

import (
	"fmt"
	"strings"
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/vm/libvirt"
)

// domainWith returns a domain with the disks vda, vdb and so on. Each is described as "old" or "new"
// for its image, and for a copy to the new image, a colon and the mirror's ready attribute.
func domainWith(t *testing.T, disks string) *libvirtxml.Domain {
	var xml strings.Builder
	for i, spec := range strings.Fields(disks) {
		image, ready, mirrored := strings.Cut(spec, ":")
		fmt.Fprintf(&xml, "<disk type='file'><source file='/%s-%c'/><target dev='vd%[2]c'/>", image, 'a'+i)
		if mirrored {
			fmt.Fprintf(&xml, "<mirror type='file' job='copy' ready='%s'><source file='/new-%c'/></mirror>", ready, 'a'+i)
		}
		xml.WriteString("</disk>")
	}
	d, err := libvirt.Parse("<domain><devices>" + xml.String() + "</devices></domain>")
	must(t, err)
	return d
}

func targetsOf(disks []disk) string {
	var targets []string
	for _, k := range disks {
		targets = append(targets, k.Target)
	}
	return strings.Join(targets, " ")
}

func TestProgressIsReadFromTheDomain(t *testing.T) {
	r := &record{Plan: &plan{Direction: release, Disks: []disk{
		{Target: "vda", From: "/old-a", Image: image{Path: "/new-a"}},
		{Target: "vdb", From: "/old-b", Image: image{Path: "/new-b"}},
	}}}
	type progress struct {
		remaining, misaligned string
		switched              bool
		copyOfB               copyState
		bHasOldSource         bool
	}
	for _, c := range []struct {
		name, live, defined string
		want                progress
	}{
		{"not begun", "old old", "old old", progress{"vda vdb", "", false, noCopy, true}},
		{"copying", "old:yes old:", "old old", progress{"vda vdb", "", false, copying, true}},
		{"killed before the pivots", "old:yes old:yes", "new new", progress{"vda vdb", "vda vdb", false, inSync, false}},
		{"killed between the pivots", "new old:yes", "new new", progress{"vdb", "", true, inSync, true}},
		{"in the second pivot", "new old:pivot", "new new", progress{"vdb", "vdb", true, ending, false}},
		{"second copy lost", "new old", "new new", progress{"vdb", "vdb", true, noCopy, false}},
		{"pivoted but not defined", "new new", "new old", progress{"", "vdb", true, noCopy, false}},
		{"edited meanwhile", "old old", "old other", progress{"vda vdb", "", false, noCopy, false}},
		{"finished", "new new", "new new", progress{"", "", true, noCopy, false}},
	} {
		d, b := &libvirt.Domain{Live: domainWith(t, c.live), Config: domainWith(t, c.defined)}, r.Plan.Disks[1]
		got := progress{targetsOf(r.remaining(d)), targetsOf(r.misaligned(d)), r.switched(d), r.copyState(d, b), r.hasOldSource(d, b)}
		if got != c.want {
			t.Errorf("%s: got %+v, want %+v", c.name, got, c.want)
		}
	}
}

func TestFailedMoveIsResumable(t *testing.T) {
	for _, c := range []struct {
		plan  plan
		cause error
		want  bool
	}{
		{plan{Socket: "/s"}, redoubt.ErrUnavailable, false},
		{plan{Made: true}, redoubt.ErrExists, false},
		{plan{Made: true}, redoubt.ErrUnavailable, true},
		{plan{Made: true, Socket: "/s"}, redoubt.ErrState, true},
	} {
		if got := c.plan.resumableAfter(c.cause); got != c.want {
			t.Errorf("%+v after %v: got %t", c.plan, c.cause, got)
		}
	}
}
