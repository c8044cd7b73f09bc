package admin

import (
	"cmp"
	"math"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/health"
	"github.com/redoubt-dr/redoubt/internal/site/health/healthpb"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/timeline"
)

// The levels of a group's health.
const (
	HealthNormal   = "Normal"
	HealthWarning  = health.Warning
	HealthCritical = health.Critical
)

// From where on a figure is a reason to worry.
const (
	lagWarning      = time.Minute
	lagCritical     = 15 * time.Minute
	journalWarning  = 0.75 // part of the journal in use
	journalCritical = 0.95
	lastsWarning    = time.Hour // that the journal has room while nothing of it goes
	lastsCritical   = 10 * time.Minute
)

// Beside is what a group's health depends on, apart from its status.
type Beside struct {
	WriterDown string // the master target that has production and does not answer; empty if there is none
	Replaced   bool   // this host writes, and an image is another file than before
	Replica    bool   // this host receives reverse replication
	Open       string // the address at which every user of this host may use the disks; empty if there is none

	WriterRemoved bool // WriterDown is no longer a member of the site
	NoQuorum      bool // this node has no quorum, so it cannot fail over

	Source     []*adminv1.HealthReason // who speaks as the group's source, and whether it is heard
	Unreadable string                  // why the newest point cannot be opened at this node of the secondary
	WayOut     string                  // of Unreadable, if more is to be done than to bring nodes back
	Site       []*adminv1.HealthReason // what holds for all groups of the node, or of the secondary that it ships to
}

// Health says how well a group is, and why not better. It depends on what is
// known of the group and on nothing else.
func Health(g *adminv1.Group, b Beside) *adminv1.Health {
	h := &assessment{g: g}
	if g.GetCapture().GetMoved() { // the VM's present host reports on its protection
		h.reasons = append(h.reasons, b.Site...)
		return h.sum()
	}
	h.writer(b)
	if b.Replaced {
		h.add(health.Replaced.For(h.id()))
	}
	h.reasons = append(h.reasons, b.Source...)
	h.unreadable(b.Unreadable, b.WayOut)
	if b.Open != "" {
		h.add(health.OpenDisks.New(b.Open))
	}
	h.broken()
	h.state(b.Replica)
	if m := g.GetMachine(); m.GetProblem() != "" {
		h.add(health.Machine.New(m.Problem).WithHint(m.Hint).CriticalIf(m.Critical))
	}
	h.vmFailback()
	if r := g.GetRollback(); r != nil {
		h.add(health.RollbackUnfinished.For(h.id(), r.Point))
	}
	h.capture()
	h.stream()
	h.journal()
	h.gap()
	h.history()
	h.growth(g.GetRedundancy())
	h.check()
	h.archive()
	h.reasons = append(h.reasons, b.Site...)
	return h.sum()
}

// RecoveryHealth is the part of Health that tells whether a group's points can be
// recovered: by its last check, nil if there was none, and by Unreadable and WayOut of Beside.
func RecoveryHealth(group string, last *adminv1.Check, unreadable, wayOut string) *adminv1.Health {
	h := &assessment{g: &adminv1.Group{Id: group, LastCheck: last}}
	h.unreadable(unreadable, wayOut)
	h.check()
	return h.sum()
}

// assessment collects the reasons of a group, or of a daemon if g is nil.
type assessment struct {
	g       *adminv1.Group
	reasons []*adminv1.HealthReason
}

func (h *assessment) id() redoubt.GroupID { return redoubt.GroupID(h.g.GetId()) }

func (h *assessment) add(r health.Reason) { h.reasons = append(h.reasons, healthpb.Messages(r)...) }

// writer: production is at a master target that is not there.
func (h *assessment) writer(b Beside) {
	down := b.WriterDown
	if down == "" {
		return
	}
	p, r := h.g.GetProduction(), health.WriterDown.For(h.id(), down)
	switch uncommitted := h.g.GetState() == states.FailoverCommitPending; {
	case b.WriterRemoved && uncommitted:
		r = health.WriterRemovedUncommitted.For(h.id(), down)
	case b.WriterRemoved:
		r = health.WriterRemoved.For(h.id(), down)
	case uncommitted:
		r = health.WriterDownUncommitted.For(h.id(), down)
	}
	switch {
	case b.NoQuorum && !b.WriterRemoved:
		r = health.WriterDownWithoutQuorum.New(down)
	case p.GetStandby() == "":
	case p.TakeoverError == "":
		r = health.WriterDownWithStandby.New(down)
	default:
		r.Text += "; standby " + p.Standby + " cannot take over: " + p.TakeoverError
	}
	h.add(r)
}

// broken: what failed and stays failed until an operator acts.
func (h *assessment) broken() {
	if h.g.GetError() != "" {
		h.add(health.Failed.New(h.g.GetError()).WithHint(h.g.GetHint()))
	}
	h.verification()
	if r := h.g.GetRetention(); r.GetStopped() != "" {
		h.add(health.RetentionStopped.For(h.id(), r.GetStopped()))
	} else if behind := r.GetCompactionBacklog().AsDuration(); behind > maxCompactionBacklog {
		h.add(health.CompactionBehind.New(timeline.FormatSpan(behind.Truncate(time.Hour))))
	}
}

// maxCompactionBacklog leaves time to repair a node, because compaction waits for that.
const maxCompactionBacklog = 24 * time.Hour

// state: what the group is, is a reason by itself.
func (h *assessment) state(replica bool) {
	switch h.g.GetState() {
	case states.Unprotected:
		if h.g.GetRole() == states.RoleTarget {
			h.add(health.UnprotectedAtSite.For(h.id()))
		} else {
			h.add(health.Unprotected.For(h.id()))
		}
	case states.InitialSync:
		h.firstCopy()
	case states.Protected:
		if n := h.g.GetDelays().GetAddingDisks(); n > 0 {
			h.add(health.AddingDisk.New(n))
		}
	case states.Resyncing:
		if replica {
			h.add(health.ReplicaIncomplete.For(h.id()))
		} else {
			h.add(health.Resyncing.New())
		}
	case states.ResyncRequired:
		h.add(health.ResyncRequired.For(h.id()))
	case states.Paused:
		h.add(health.Paused.For(h.id()))
	case states.FailingOver:
		h.add(health.Job.New())
	case states.FailoverCommitPending:
		h.add(health.CommitPending.For(h.id()))
	case states.FailedOver:
		if f := h.g.GetVmFailback(); f.GetActivity() != "" {
			h.add(health.FailedOver.For(h.id()).WithHint("the failback through vCenter is " + f.Activity))
		} else if h.g.GetVmwareGuest() {
			h.add(health.GuestFailedOver.For(h.id()))
		} else if h.g.GetMachine().GetServer() {
			h.add(health.ServerFailedOver.For(h.id(), h.g.GetSource()))
		} else {
			h.add(health.FailedOver.For(h.id()))
		}
	case states.Fenced:
		h.add(health.Fenced.For(h.id(), h.g.GetReadOnlyReason()))
	}
}

// vmFailback reports a failback through vCenter that is stuck or has failed.
func (h *assessment) vmFailback() {
	f := h.g.GetVmFailback()
	if f.GetProblem() != "" {
		down := f.Result != nil && f.Step != "confirm"
		h.add(health.VMFailbackWaits.New(f.Activity, f.Problem).WithHint(f.Hint).CriticalIf(down))
	}
	if f.GetError() != "" && !f.Outdated {
		h.add(health.VMFailbackFailed.New(f.Error).WithHint(f.Hint))
	}
}

// ships reports whether writes should be on their way to the other site.
func (h *assessment) ships() bool {
	switch h.g.GetState() {
	case states.InitialSync, states.Protected, states.Resyncing, states.ReverseReplicating, states.FailedOver, states.FailoverCommitPending:
		return true
	}
	return false
}

func (h *assessment) stream() {
	g := h.g
	needsLink := h.ships() || g.GetState() == states.Replica
	if l := g.GetLink(); l != nil && !l.GetConnected() && needsLink {
		h.add(health.Silent.New())
	}
	switch r := g.GetReverse(); {
	case r == nil || r.GetConnected():
	case g.GetMachine().GetServer():
		h.add(health.RescueSilent.New(g.GetSource(), cmp.Or(r.GetLastError(), "it does not respond")))
	case r.GetLastError() != "":
		h.add(health.ReverseInterrupted.New(r.GetPeer(), r.GetLastError()))
	default:
		h.add(health.ReverseSilent.New(r.GetPeer()))
	}
	h.lag()
}

// capture reports snapshots that keep failing or stay postponed. The lag shows how much that matters.
func (h *assessment) capture() {
	switch c := h.g.GetCapture(); {
	case c.GetProblem() == "":
	case c.Postponed:
		h.add(health.SnapshotPostponed.New(c.Problem).WithHint(c.Hint))
	default:
		h.add(health.SnapshotFailed.New(c.Problem).WithHint(c.Hint))
	}
}

func (h *assessment) journal() {
	j := h.g.GetJournal()
	if j.GetMaxBytes() == 0 {
		return
	}
	part := float64(j.GetUsedBytes()) / float64(j.GetMaxBytes())
	if part >= journalWarning {
		r := health.JournalFull.New(math.Round(part * 100))
		if h.g.GetRole() == states.RoleTarget {
			r = health.ProductionJournalFull.New(math.Round(part * 100))
		}
		h.add(r.CriticalIf(part >= journalCritical))
	}
	held := h.g.GetState() == states.Paused || !h.g.GetLink().GetConnected() && h.ships()
	if lasts := time.Duration(j.GetLastsSeconds() * float64(time.Second)); held && j.LastsSeconds != nil && lasts < lastsWarning {
		h.add(health.JournalLasts.New(lasts.Round(time.Second)).CriticalIf(lasts < lastsCritical))
	}
	if j.GetGaveUpLsn() > 0 && j.GetGaveUpLsn() > j.GetWholeLsn() {
		h.add(health.Kept.New())
	}
}

func (h *assessment) history() {
	r := h.g.GetRedundancy()
	switch {
	case r.GetLostSegments() > 0 && r.OnlyOldPointsLost && r.DegradedSegments == r.LostSegments:
		h.add(health.OldSegmentsLost.For(h.id(), r.LostSegments, r.Segments))
	case r.GetLostSegments() > 0:
		h.add(health.LostSegments(h.id(), h.g.GetState(), states.Writer(h.g.GetWriter()), r.LostSegments, r.Segments))
	case r.GetBareSegments() > 0:
		h.add(health.NoRedundancy.New(r.GetBareSegments(), r.GetSegments()))
	case r.GetDegradedSegments() > 0:
		h.add(health.Degraded.New(r.GetDegradedSegments(), r.GetSegments()))
	}
}

// gap: what a full journal has led to, or soon will.
func (h *assessment) gap() {
	if o := h.g.GetOverflow(); o != nil {
		h.add(health.Overflow.New(o.AfterLsn, dated(o.GetSince()), o.UpToLsn, FormatSize(o.DirtyBytes)))
	}
	if p := h.g.GetGap(); p.GetCause() == timeline.GapResync.String() && h.g.GetBaselineLsn() == 0 { // as with a seed
		h.add(health.GapWithoutPoint.New(p.Cause))
	} else if p != nil {
		h.add(health.Gap.New(p.Cause, p.Epoch, p.AfterLsn, dated(p.GetSince())))
	}
	// An eighth of room is left: what comes next is failed writes.
	writesHere := h.g.GetRole() == states.RoleSource && !h.g.GetReadOnly()
	if j := h.g.GetJournal(); writesHere && holdsBack(j) && j.UsedBytes > j.MaxBytes/8*7 {
		h.add(health.WritesFail.New(time.Duration(j.FullWaitNs)))
	}
}

// dated returns the time of a write to be put behind its number, if it is known.
func dated(t *timestamppb.Timestamp) string {
	if t == nil {
		return ""
	}
	return " (" + t.AsTime().Format(time.RFC3339) + ")"
}

func holdsBack(j *adminv1.Journal) bool { return j.GetHoldsBack() && j.GetMaxBytes() > 0 }

// unreadable: why the newest point cannot be opened, if so.
func (h *assessment) unreadable(why, wayOut string) {
	if why != "" {
		h.add(health.Unreadable.For(h.id(), why).WithHint(wayOut))
	}
}

// check: what the last recovery check came to. One that could not run says nothing
// about the point.
func (h *assessment) check() {
	c := h.g.GetLastCheck()
	switch {
	case c == nil || c.GetPassed():
	case c.GetNotRun():
		h.add(health.CheckNotRun.For(h.id(), c.GetScript(), c.GetNode()))
	default:
		h.add(health.CheckFailed.For(h.id(), c.GetScript(), c.GetEpoch(), c.GetLsn()))
	}
}

// firstCopy: why there is no recovery point yet.
func (h *assessment) firstCopy() {
	d := h.g.GetDelays()
	switch {
	case d.GetSeeding():
		h.add(health.Seeding.For(h.id()))
	case d.GetFirstCopy() != "":
		h.add(health.FirstCopyWaits.For(h.id(), d.GetFirstCopy()))
	default:
		h.add(health.FirstCopy.New())
	}
}

// limitHint names the limit that a lag comes of, if it does.
func (h *assessment) limitHint() string {
	if l := h.g.GetDelays().GetLimit(); l != "" {
		return "replication is held back by " + l
	}
	return ""
}
