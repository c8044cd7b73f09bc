package service

import (
	"slices"
	"strconv"
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func TestAWatcherGetsOnlyWhatChanged(t *testing.T) {
	status := func(second int64, groups int, seventh string) *adminv1.GetStatusResponse {
		now := &timestamppb.Timestamp{Seconds: second}
		st := &adminv1.GetStatusResponse{Node: &adminv1.NodeInfo{Now: now}, Cluster: []*adminv1.ClusterNode{{Alive: true, LastContact: now}}}
		for i := range groups {
			st.Groups = append(st.Groups, &adminv1.Group{Id: strconv.Itoa(i), Link: &adminv1.Link{Connected: true, LastContact: now}})
		}
		st.Groups[7].State = seventh
		return st
	}
	none := &snapshot{}
	first := none.next(status(1, 1000, "Protected"), map[string]uint64{"jobs": 1, "plans": 1})
	second := first.next(status(2, 999, "Paused"), map[string]uint64{"jobs": 1, "plans": 2})
	third := second.next(status(3, 999, "Paused"), second.topics)
	if m := first.since(none); len(m.Groups) != 1000 || m.Site == nil {
		t.Errorf("the first message has %d groups and %v", len(m.Groups), m.Site)
	}
	if m := third.since(second); m.Now == nil || m.Site != nil || len(m.Groups)+len(m.RemovedGroups)+len(m.Changed) > 0 {
		t.Errorf("only time has passed: %v", m)
	}
	if m := third.since(first); len(m.Groups) != 1 || m.Groups[0].State != "Paused" || !slices.Equal(m.RemovedGroups, []string{"999"}) || !slices.Equal(m.Changed, []string{"plans"}) {
		t.Errorf("after a snapshot was skipped: %v", m)
	}
}
