package report

import (
	"cmp"
	"time"

	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/states"
)

// Interval is the time between two samples, and so the time that each sample stands for.
const Interval = 5 * time.Second

const sampleSeconds = uint32(Interval / time.Second)

// A tally adds up the samples of one group. Durations are in seconds.
type tally struct {
	Observed uint32            `json:"observed"`
	Lapses   map[string]uint32 `json:"lapses,omitempty"` // the time without protection, by reason
	Measured uint32            `json:"measured,omitempty"`
	Missed   uint32            `json:"missed,omitempty"`
	WorstLag float32           `json:"worst_lag,omitempty"`
	Differed bool              `json:"differed,omitempty"`
	Verified int64             `json:"verified,omitempty"` // Unix seconds

	// These describe the group at the newest sample.
	Host    string   `json:"host"`
	Target  float32  `json:"target,omitempty"` // 0: the default
	LeftOut []string `json:"left_out,omitempty"`
}

// sample returns the tally of one look at a group.
func sample(g *adminv1.Group) tally {
	t := tally{Observed: sampleSeconds, Host: g.GetSource(), Target: float32(g.GetRpoTargetSeconds())}
	if why := lapse(g); why != "" {
		t.Lapses = map[string]uint32{why: sampleSeconds}
	}
	// Before the first copy is complete there is no recovery point whose age could be measured.
	// After a failover only the node that serves the disks knows the lag.
	if g.LagSeconds != nil && g.GetState() != states.InitialSync && !failedOver(g) {
		t.Measured, t.WorstLag = sampleSeconds, float32(g.GetLagSeconds())
		if warning, _ := admin.LagLimits(g); g.GetLagSeconds() >= warning.Seconds() {
			t.Missed = sampleSeconds
		}
	}
	if v := g.GetVerify().GetLast(); v.GetCompared() {
		t.Verified, t.Differed = v.GetFinished().GetSeconds(), v.GetDifferingBlocks() > 0
	}
	for _, d := range g.GetMachine().GetDisks() {
		if d.GetDisk() == "" {
			t.LeftOut = append(t.LeftOut, d.GetTarget())
		}
	}
	return t
}

func failedOver(g *adminv1.Group) bool {
	state := g.GetState()
	return state == states.FailoverCommitPending || state == states.FailedOver || state == states.ReverseReplicating
}

// lapseOfState names the states in which new writes get no recovery points.
var lapseOfState = map[string]string{
	states.Unprotected:    "protection ended",
	states.InitialSync:    "first copy",
	states.Paused:         "paused",
	states.Resyncing:      "resynchronising",
	states.ResyncRequired: "resynchronisation required",
	states.FailingOver:    "failing over or back",
}

// lapse returns why the secondary site is not protecting the group's new writes, or "" if it is.
func lapse(g *adminv1.Group) string {
	switch {
	case failedOver(g):
		return "running at the secondary site"
	case g.GetState() != states.Protected:
		return cmp.Or(lapseOfState[g.GetState()], g.GetState())
	case !g.GetLink().GetConnected():
		return "no contact with the host"
	case g.GetGap() != nil:
		return "gap in the recovery points"
	case g.GetRedundancy().GetLostSegments() > 0:
		return "stored data lost"
	}
	return ""
}

// add adds a later tally to t.
func (t *tally) add(later *tally) {
	t.Observed += later.Observed
	t.Measured += later.Measured
	t.Missed += later.Missed
	t.WorstLag = max(t.WorstLag, later.WorstLag)
	t.Differed = t.Differed || later.Differed
	t.Verified = max(t.Verified, later.Verified)
	t.Host, t.Target, t.LeftOut = later.Host, later.Target, later.LeftOut
	for why, seconds := range later.Lapses {
		if t.Lapses == nil {
			t.Lapses = map[string]uint32{}
		}
		t.Lapses[why] += seconds
	}
}

// A summary adds up the samples of all groups over some time.
type summary struct {
	Observed uint32            `json:"observed,omitempty"` // seconds
	Groups   map[string]*tally `json:"groups,omitempty"`
}

// add adds a later summary to s, which shares no tally with it afterwards.
func (s *summary) add(later *summary) {
	s.Observed += later.Observed
	for name, t := range later.Groups {
		s.group(name).add(t)
	}
}

// group returns the tally of a group, which it creates if there is none.
func (s *summary) group(name string) *tally {
	if s.Groups == nil {
		s.Groups = map[string]*tally{}
	}
	if s.Groups[name] == nil {
		s.Groups[name] = &tally{}
	}
	return s.Groups[name]
}
