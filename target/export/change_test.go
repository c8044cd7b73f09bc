package export

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/timeline"
)

func TestChangeAfterTheCommit(t *testing.T) {
	t.Parallel()
	s := newOneNode(t)
	in := s.failOver()
	s.store(in, 0, 'a')
	early := in.Head()
	s.store(in, 1, 'b')
	late, lateTime := in.Head(), time.Now()

	for _, at := range []timeline.PointSpec{{}, {Crash: true}, {Clean: true}} {
		if _, err := s.m.Change(t.Context(), "g", at, Choices{}); !errors.Is(err, redoubt.ErrState) || !in.Writable() {
			t.Fatalf("a change to %s: %v", at, err)
		}
	}
	if _, err := s.m.Failover(t.Context(), "g", timeline.PointSpec{Position: early}, Choices{}); !errors.Is(err, redoubt.ErrState) {
		t.Fatalf("a repeated failover: %v", err)
	}

	// The host never answers, so this command is still waiting when the point is changed.
	_, err := s.options.Node.Propose(t.Context(), catalog.UpdateGroup{Group: "g", SourceAddr: "s1:7700", Disks: s.group().Disks})
	s.check(err)
	reversed := make(chan error, 1)
	go func() { _, err := s.m.Reverse(t.Context(), "g", Choices{}); reversed <- err }()
	s.until("reverse replication", func() bool { return s.group().State == catalog.StateReverseReplicating })
	in, err = s.m.Change(t.Context(), "g", timeline.PointSpec{Position: early}, Choices{})
	s.check(err)
	s.expect(in, "a..")
	if err := <-reversed; err == nil || s.group().State != catalog.StateFailedOver {
		t.Errorf("reverse replication returned %v, and the group is %s", err, s.group().State)
	}
	s.store(in, 2, 'c')
	replaced := in.Head()
	_, err = s.options.Node.Propose(t.Context(), catalog.SetPolicy{Group: "g", Policy: timeline.Policy{Every: time.Hour}})
	s.check(err)

	checked, err := s.m.CheckPoint(t.Context(), s.group(), timeline.PointSpec{Time: lateTime}, false, Choices{})
	if err != nil || !strings.Contains(strings.Join(checked.Warnings, ""), "--at "+late.String()) {
		t.Errorf("a time on the branch gives %+v, %v", checked, err)
	}
	_, err = s.m.Change(t.Context(), "g", timeline.PointSpec{Position: late}, Choices{})
	s.check(err)
	s.expect(s.restart(), "ab.")
	if got := s.options.Node.Catalog().ReplacedHead(new(s.group())); got != replaced {
		t.Errorf("the replaced head is %s, want %s", got, replaced)
	}
	if pins := s.options.Node.Catalog().Retention("g").Pins; len(pins) != 1 || pins[0].Position != replaced {
		t.Errorf("the pins are %+v, want one of %s, which the policy keeps for only an hour", pins, replaced)
	}
	branch, err := s.m.Test(t.Context(), "g", timeline.PointSpec{Position: replaced}, Choices{})
	s.check(err)
	s.expect(branch, "a.c")
}
