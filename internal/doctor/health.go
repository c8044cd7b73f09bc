package doctor

import (
	"cmp"
	"slices"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/health"
)

// checkOfCode names the check that a health code belongs to, if that is not Health.
var checkOfCode = map[string]string{
	"certificate": Certificates, "open-key": Certificates,
	"clock": Clocks, "times": Clocks, "retention-clock": Clocks,
	"host-unreachable": Ports, "no-room": Space, "old-peer": Versions,
}

// FromStatus returns the reasons of the health of a daemon, its groups and its relays.
func FromStatus(st *adminv1.GetStatusResponse) Findings {
	general := st.GetNode().GetHealth().GetReasons()
	out := fromReasons(general)
	for _, r := range st.GetRelays() {
		out = append(out, fromReasons(r.GetHealth().GetReasons())...)
	}
	for _, g := range st.GetGroups() {
		for _, f := range fromReasons(g.GetHealth().GetReasons()) {
			if !slices.ContainsFunc(general, func(r *adminv1.HealthReason) bool { return r.Text == f.Text }) {
				f.Groups = []string{g.Id}
				out = append(out, f)
			}
		}
	}
	for _, n := range st.GetCluster() {
		if n.Failed != "" {
			out = append(out, Found(Health, Problem, "node "+n.Id+" cannot store shards: "+n.Failed, cmp.Or(n.FailedHint, "read that node's log, and restart its redoubtd"))...)
		}
	}
	if len(out) == 0 {
		return Passed(Health, "the health is %s", admin.HealthNormal)
	}
	return out.Merged()
}

func fromReasons(reasons []*adminv1.HealthReason) (out Findings) {
	for _, r := range reasons {
		level := Warning
		if r.Level == admin.HealthCritical {
			level = Problem
		}
		out = append(out, &adminv1.Finding{Check: cmp.Or(checkOfCode[r.Code], Health), Level: level, Code: r.Code, Text: r.Text,
			Fix: cmp.Or(r.Hint, "see "+health.Page(r.Code))})
	}
	return out
}
