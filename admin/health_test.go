package admin

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

func differing(n uint64) *adminv1.VerifyStatus {
	return &adminv1.VerifyStatus{Last: &adminv1.Verification{Epoch: 1, Lsn: 7, DifferingBlocks: n}}
}

func TestHealth(t *testing.T) {
	well := func() *adminv1.Group {
		return &adminv1.Group{Id: "db", State: "Protected", LagSeconds: proto.Float64(0.4), Link: &adminv1.Link{Connected: true},
			Journal: &adminv1.Journal{UsedBytes: 10, MaxBytes: 100, LastsSeconds: proto.Float64(20)}, Redundancy: &adminv1.Redundancy{Segments: 9}}
	}
	for name, c := range map[string]struct {
		change func(g *adminv1.Group)
		want   string
	}{
		"well":                            {func(*adminv1.Group) {}, "Normal"},
		"behind":                          {func(g *adminv1.Group) { g.LagSeconds = proto.Float64(60) }, "Warning lag"},
		"far behind":                      {func(g *adminv1.Group) { g.LagSeconds = proto.Float64(900) }, "Critical lag"},
		"behind on purpose":               {func(g *adminv1.Group) { g.LagSeconds, g.State = proto.Float64(900), "Paused" }, "Critical journal-lasts, Warning paused"},
		"silent":                          {func(g *adminv1.Group) { g.Link.Connected, g.Journal.LastsSeconds = false, proto.Float64(3599) }, "Warning silent, Warning journal-lasts"},
		"silent, and no client writes":    {func(g *adminv1.Group) { g.Link.Connected, g.Journal.LastsSeconds = false, nil }, "Warning silent"},
		"journal filling":                 {func(g *adminv1.Group) { g.Journal.UsedBytes = 75 }, "Warning journal-full"},
		"journal full":                    {func(g *adminv1.Group) { g.Journal.UsedBytes = 95 }, "Critical journal-full"},
		"a node away":                     {func(g *adminv1.Group) { g.Redundancy.DegradedSegments = 3 }, "Warning redundancy"},
		"lost without parity":             {func(g *adminv1.Group) { g.Redundancy.DegradedSegments, g.Redundancy.LostSegments = 1, 1 }, "Critical redundancy"},
		"old points lost":                 {func(g *adminv1.Group) { g.Redundancy = oldLoss(1) }, "Warning redundancy"},
		"old points lost, a node away":    {func(g *adminv1.Group) { g.Redundancy = oldLoss(3) }, "Critical redundancy"},
		"two nodes away":                  {func(g *adminv1.Group) { g.Redundancy.DegradedSegments, g.Redundancy.BareSegments = 3, 1 }, "Critical redundancy"},
		"failed":                          {func(g *adminv1.Group) { g.Error, g.LagSeconds = "disk on fire", proto.Float64(61) }, "Critical failed, Warning lag"},
		"first copy":                      {func(g *adminv1.Group) { g.State = "InitialSync" }, "Warning copying"},
		"journal lost":                    {func(g *adminv1.Group) { g.State = "ResyncRequired" }, "Critical resync-required"},
		"differs":                         {func(g *adminv1.Group) { g.Verify = differing(3) }, "Critical differs"},
		"differs, and is looked at again": {func(g *adminv1.Group) { g.Verify = differing(3); g.Verify.Running = true }, "Critical differs"},
		"suspected":                       {func(g *adminv1.Group) { g.Verify = &adminv1.VerifyStatus{Suspicion: "x"} }, "Warning unverified"},
		"in doubt after a crash":          {func(g *adminv1.Group) { g.Verify = &adminv1.VerifyStatus{Trust: &adminv1.Trust{State: "in-doubt"}} }, "Normal"},
		"damaged": {func(g *adminv1.Group) {
			g.Verify = &adminv1.VerifyStatus{Suspicion: "x", Trust: &adminv1.Trust{State: "damaged"}}
		}, "Warning possible-damage"},
		"overdue":                      {func(g *adminv1.Group) { g.Verify = &adminv1.VerifyStatus{Overdue: true} }, "Warning unverified"},
		"differed":                     {func(g *adminv1.Group) { g.Verify = differing(0) }, "Normal"},
		"differs while resyncing":      {func(g *adminv1.Group) { g.Verify, g.State = differing(3), "Resyncing" }, "Warning copying"},
		"not protected":                {func(g *adminv1.Group) { g.State, g.Link, g.Journal = "Unprotected", nil, nil }, "Warning unprotected"},
		"to be committed":              {func(g *adminv1.Group) { g.State = "FailoverCommitPending" }, "Warning commit-pending"},
		"rolling back":                 {func(g *adminv1.Group) { g.Rollback = &adminv1.UnfinishedRollback{Point: "1:5"} }, "Warning rollback-unfinished"},
		"failed over":                  {func(g *adminv1.Group) { g.State = "FailedOver" }, "Warning failed-over"},
		"old primary away":             {func(g *adminv1.Group) { g.State, g.Reverse = "ReverseReplicating", &adminv1.Reverse{} }, "Warning reverse-silent"},
		"follows":                      {func(g *adminv1.Group) { g.State, g.LagSeconds = "Replica", nil }, "Normal"},
		"follows, without contact":     {func(g *adminv1.Group) { g.State, g.LagSeconds, g.Link.Connected = "Replica", nil, false }, "Warning silent"},
		"fenced":                       {func(g *adminv1.Group) { g.State, g.LagSeconds = "Fenced", nil }, "Warning fenced"},
		"found bad":                    {func(g *adminv1.Group) { g.LastCheck = &adminv1.Check{Script: "x"} }, "Critical check-failed"},
		"not looked at":                {func(g *adminv1.Group) { g.LastCheck = &adminv1.Check{Script: "x", NotRun: true} }, "Warning check-not-run"},
		"looked at":                    {func(g *adminv1.Group) { g.LastCheck = &adminv1.Check{Script: "x", Passed: true} }, "Normal"},
		"not pruned":                   {func(g *adminv1.Group) { g.Retention = &adminv1.RetentionStatus{Stopped: "a node is away"} }, "Warning retention"},
		"kept for want of a third one": {func(g *adminv1.Group) { g.Journal.GaveUpLsn, g.Journal.WholeLsn = 7, 5 }, "Warning kept"},
	} {
		t.Run(name, func(t *testing.T) {
			g := well()
			c.change(g)
			h := Health(g, Beside{})
			var got []string
			for _, r := range h.Reasons {
				got = append(got, r.Level+" "+r.Code)
				if r.Text == "" || strings.Contains(r.Text, "%!") {
					t.Errorf("text %q", r.Text)
				}
			}
			if len(got) == 0 {
				got = []string{"Normal"}
			}
			if fmt.Sprint(strings.Join(got, ", ")) != c.want || !strings.HasPrefix(c.want, h.Level) {
				t.Errorf("%s: %v, want %s", h.Level, got, c.want)
			}
			if !slices.IsSortedFunc(h.Reasons, func(a, b *adminv1.HealthReason) int { return strings.Compare(a.Level, b.Level) }) {
				t.Errorf("not the worst first: %v", got)
			}
		})
	}
}

// Production at a master target that is dead is no matter of a warning.
func TestHealthOfProductionThatIsGone(t *testing.T) {
	for state, elsewhere := range map[string]bool{"FailoverCommitPending": true, "FailedOver": false, "ReverseReplicating": false} {
		h := Health(&adminv1.Group{Id: "db", State: state}, Beside{WriterDown: "t1"})
		if h.Level != HealthCritical || h.Reasons[0].Code != "writer-down" || !strings.Contains(h.Reasons[0].Text, "node t1") ||
			strings.Contains(h.Reasons[0].Hint, "redoubt failover change db") != elsewhere || strings.Contains(h.Reasons[0].Hint, "redoubt failover commit db") != elsewhere ||
			!strings.Contains(h.Reasons[0].Hint, "redoubt failover unplanned db") {
			t.Errorf("%s: %v", state, h)
		}
	}
}

func TestHintForALostWriterCanBeFollowed(t *testing.T) {
	for _, state := range []string{"FailoverCommitPending", "FailedOver"} {
		hint := func(b Beside) string { return Health(&adminv1.Group{Id: "db", State: state}, b).Reasons[0].Hint }
		if h := hint(Beside{WriterDown: "t1", NoQuorum: true}); strings.Contains(h, "failover unplanned") || !strings.Contains(h, "node alone") {
			t.Errorf("%s without a quorum: %s", state, h)
		}
		h := hint(Beside{WriterDown: "t1", WriterRemoved: true})
		if strings.Contains(h, "start redoubtd") || !strings.Contains(h, "failover unplanned db") || strings.Contains(h, "failover commit db") != (state == "FailoverCommitPending") {
			t.Errorf("%s after the node was removed: %s", state, h)
		}
	}
}

// A point that cannot be opened is critical, however well the group is replicated.
func TestHealthOfAnUnreadablePoint(t *testing.T) {
	const why = "too few shards"
	for _, h := range []*adminv1.Health{Health(&adminv1.Group{Id: "db", State: "Protected"}, Beside{Unreadable: why}), RecoveryHealth("db", nil, why, "")} {
		if h.Level != HealthCritical || h.Reasons[0].Code != "unreadable" || !strings.Contains(h.Reasons[0].Text, why) {
			t.Errorf("%v", h)
		}
	}
}

// An image in the place of the one that was protected is served, and is no matter
// of the log alone.
func TestHealthOfAReplacedImage(t *testing.T) {
	h := Health(&adminv1.Group{Id: "db", State: "Protected"}, Beside{Replaced: true})
	if h.Level != HealthCritical || h.Reasons[0].Code != "replaced" || !strings.Contains(h.Reasons[0].Hint, "redoubt verify db") {
		t.Errorf("%v", h)
	}
}

// Plain NBD on a loopback address authenticates no client.
func TestHealthOfOpenDisks(t *testing.T) {
	h := Health(&adminv1.Group{Id: "db", State: "Protected"}, Beside{Open: "127.0.0.1:10809"})
	if h.Level != HealthWarning || h.Reasons[0].Code != "open-disks" || !strings.Contains(h.Reasons[0].Text, "127.0.0.1:10809") {
		t.Errorf("%v", h)
	}
}

func TestHealthOfAFullJournal(t *testing.T) {
	of := func(g *adminv1.Group, code string) (level string) {
		for _, r := range Health(g, Beside{}).Reasons {
			if r.Code == code {
				if !strings.Contains(r.Text, "journal") {
					t.Errorf("%s says %q", code, r.Text)
				}
				return r.Level
			}
		}
		return HealthNormal
	}
	g := func(used uint64, block bool) *adminv1.Group {
		return &adminv1.Group{Role: "source", State: "Protected", Journal: &adminv1.Journal{UsedBytes: used, MaxBytes: 800, HoldsBack: block, FullWaitNs: 2e9}}
	}
	for _, c := range []struct {
		used  uint64
		block bool
		want  string
	}{{700, true, HealthNormal}, {701, true, HealthCritical}, {800, false, HealthNormal}} {
		if got := of(g(c.used, c.block), "writes-fail"); got != c.want {
			t.Errorf("%d of 800, block %v: %s, want %s", c.used, c.block, got, c.want)
		}
	}
	over := g(100, false)
	over.Overflow = &adminv1.Overflow{AfterLsn: 5, UpToLsn: 9, DirtyBytes: 4096}
	if of(over, "overflow") != HealthWarning {
		t.Error("an overflow is no reason to worry")
	}
	hidden := &adminv1.Group{Role: "target", State: "Resyncing", Gap: &adminv1.Gap{Epoch: 1, AfterLsn: 5, Cause: "journal overflow"}}
	if of(hidden, "gap") != HealthWarning {
		t.Error("a gap is no reason to worry")
	}
}

// A gap behind the very first write has no time, not one of 1970.
func TestGapBeforeTheFirstPoint(t *testing.T) {
	at := timestamppb.New(time.Date(2026, 12, 1, 5, 0, 0, 0, time.UTC))
	for _, since := range []*timestamppb.Timestamp{nil, at} {
		h := Health(&adminv1.Group{State: "Resyncing", Gap: &adminv1.Gap{Epoch: 1, Since: since}, Overflow: &adminv1.Overflow{Since: since}}, Beside{})
		for _, r := range h.Reasons {
			if dated := strings.Contains(r.Text, "(2026-12-01T05:00:00Z)"); strings.Contains(r.Text, "1970") || strings.Contains(r.Text, "()") || r.Code != "copying" && dated != (since != nil) {
				t.Errorf("%s: %s", r.Code, r.Text)
			}
		}
	}
}

func oldLoss(degraded uint64) *adminv1.Redundancy {
	return &adminv1.Redundancy{Segments: 9, DegradedSegments: degraded, BareSegments: degraded, LostSegments: 1, OnlyOldPointsLost: true}
}

func TestHealthOfAServerWithoutItsRescueSystem(t *testing.T) {
	g := &adminv1.Group{Id: "db", Source: "srv1", State: "ReverseReplicating", Reverse: &adminv1.Reverse{}, Machine: &adminv1.Machine{Server: true}}
	if r := Health(g, Beside{}).Reasons; len(r) != 1 || r[0].Code != "reverse-silent" || !strings.Contains(r[0].Hint, "--role rescue --name srv1") {
		t.Errorf("reasons: %v", r)
	}
}

// The same code means something else for a host that catches up, and for a node's journal.
func TestHealthFitsTheRole(t *testing.T) {
	replica := Health(&adminv1.Group{Role: "source", State: "Resyncing"}, Beside{Replica: true}).Reasons[0]
	if replica.Code != "copying" || !strings.Contains(replica.Text, "unusable") {
		t.Errorf("a host that catches up: %v", replica)
	}
	full := Health(&adminv1.Group{Role: "target", Journal: &adminv1.Journal{UsedBytes: 99, MaxBytes: 100}}, Beside{}).Reasons[0]
	if full.Code != "journal-full" || strings.Contains(full.Hint, "journal.max") || !strings.Contains(full.Hint, "node alone") {
		t.Errorf("a production's full journal: %v", full)
	}
}
