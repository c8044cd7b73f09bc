package admin

import (
	"cmp"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/states"
	"github.com/redoubt-dr/redoubt/timeline"
)

// The levels of a group's health.
const (
	HealthNormal   = "Normal"
	HealthWarning  = "Warning"
	HealthCritical = "Critical"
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
	Open       string // the address at which every user of this host may use the disks; empty if there is none

	Source     []*adminv1.HealthReason // who speaks as the group's source, and whether it is heard
	Unreadable string                  // why the newest point cannot be opened at this node of the secondary
	WayOut     string                  // of Unreadable, if more is to be done than to bring nodes back
	Site       []*adminv1.HealthReason // what holds for all groups of the node, or of the secondary that it ships to
}

// Health says how well a group is, and why not better. It depends on what is
// known of the group and on nothing else.
func Health(g *adminv1.Group, b Beside) *adminv1.Health {
	h := &health{g: g}
	if g.GetCapture().GetMoved() { // the VM's present host reports on its protection
		h.reasons = append(h.reasons, b.Site...)
		return h.sum()
	}
	h.writer(b.WriterDown)
	if b.Replaced {
		h.add(true, "replaced", "if the new file is not a copy of the old one, stop redoubtd on this host and fail over; otherwise run `redoubt verify "+g.GetId()+"`, which clears this alert if nothing differs",
			"a disk image was replaced by another file, which is now served to clients although its contents are unverified")
	}
	h.reasons = append(h.reasons, b.Source...)
	h.unreadable(b.Unreadable, b.WayOut)
	if b.Open != "" {
		h.add(false, "open-disks", "use the unix socket, or list the certificates that may connect in nbd.clients", "every user of this host can read and write the disks through the NBD address %s", b.Open)
	}
	h.broken()
	h.state()
	if m := g.GetMachine(); m.GetProblem() != "" {
		h.add(m.Critical, "machine", m.Hint, "%s", m.Problem)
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
	h := &health{g: &adminv1.Group{Id: group, LastCheck: last}}
	h.unreadable(unreadable, wayOut)
	h.check()
	return h.sum()
}

type health struct {
	g       *adminv1.Group
	reasons []*adminv1.HealthReason
}

func (h *health) add(critical bool, code, hint, format string, v ...any) {
	level := HealthWarning
	if critical {
		level = HealthCritical
	}
	h.reasons = append(h.reasons, &adminv1.HealthReason{Level: level, Code: code, Text: fmt.Sprintf(format, v...), Hint: hint})
}

// writer: production is at a master target that is not there.
func (h *health) writer(down string) {
	if down == "" {
		return
	}
	hint := "start redoubtd on that node: its journal still holds the writes"
	if h.g.GetState() == states.FailoverCommitPending {
		hint += ". If the node is lost, continue from the stored recovery points: run `redoubt failover commit " + h.g.GetId() + "`, then `redoubt failover unplanned " + h.g.GetId() +
			"` on another node. To discard the writes since the failover instead, run redoubt failover change " + h.g.GetId()
	} else {
		hint += ". If the node is lost, run `redoubt failover unplanned " + h.g.GetId() + "` on another node to continue from the stored recovery points"
	}
	h.add(true, "writer-down", hint, "the production disks are unavailable, because node %s, which serves them, does not respond", down)
}

// broken: what failed and stays failed until an operator acts.
func (h *health) broken() {
	if h.g.GetError() != "" {
		h.add(true, "failed", h.g.GetHint(), "%s", h.g.GetError())
	}
	h.verification()
	if r := h.g.GetRetention(); r.GetStopped() != "" {
		h.add(false, "retention", "for details, run redoubt retention show "+h.g.Id, "old recovery points are not being pruned: %s", r.GetStopped())
	}
}

// state: what the group is, is a reason by itself.
func (h *health) state() {
	id := h.g.GetId()
	switch h.g.GetState() {
	case states.Unprotected:
		h.add(false, "unprotected", h.unprotectedHint(), "the group is unprotected, so its writes are not replicated")
	case states.InitialSync:
		h.firstCopy()
	case states.Protected:
		if n := h.g.GetDelays().GetAddingDisks(); n > 0 {
			h.add(false, "adding-disk", "run `redoubt disk list` on the protected host to see the progress", "%d of the group's disks are still being added, and a failover would not include them", n)
		}
	case states.Resyncing:
		h.add(false, "copying", "", "the disks are being resynchronised: there are no new recovery points until that finishes")
	case states.ResyncRequired:
		h.add(true, "resync-required", "at the secondary site, run `redoubt resync "+id+"` if the host's disks are intact; if they are lost, run redoubt failover unplanned "+id,
			"the host's journal was lost, or one of the sites was restored from a backup: there are no new recovery points until the group is resynchronised")
	case states.Paused:
		h.add(false, "paused", "to continue, run redoubt group resume "+id, "replication is paused")
	case states.FailingOver:
		h.add(false, "job", "", "a failover or failback is in progress")
	case states.FailoverCommitPending:
		h.add(false, "commit-pending", "run `redoubt failover commit "+id+"` to keep the failover, or `redoubt failover cancel "+id+"` to undo it", "the failover is not committed: the disks now in use at the secondary site are not protected, and old recovery points are not pruned")
	case states.FailedOver:
		h.add(false, "failed-over", "to start reverse replication, run redoubt reverse "+id, "the group runs at the secondary site and is not replicated back to the primary site")
	case states.Fenced:
		h.add(false, "fenced", "to replicate back to this host, run `redoubt reverse "+id+"` at the secondary site", "this host's disks are read-only, because the group has failed over: %s", h.g.GetReadOnlyReason())
	}
}

// unprotectedHint offers both ways on, because the group may have been ended on purpose.
func (h *health) unprotectedHint() string {
	remove := "redoubt group delete %[1]s"
	if h.g.GetRole() == states.RoleTarget {
		remove = "redoubt group unprotect %[1]s --delete-points, then redoubt group forget %[1]s"
	}
	return fmt.Sprintf("to remove the group, run "+remove+"; to protect it again, run redoubt group protect %[1]s", h.g.GetId())
}

// ships reports whether writes should be on their way to the other site.
func (h *health) ships() bool {
	switch h.g.GetState() {
	case states.InitialSync, states.Protected, states.Resyncing, states.ReverseReplicating, states.FailedOver, states.FailoverCommitPending:
		return true
	}
	return false
}

// follows reports whether the other site's writes should be on their way here.
func (h *health) follows() bool { return h.g.GetState() == states.Replica }

func (h *health) stream() {
	g := h.g
	if l := g.GetLink(); l != nil && !l.GetConnected() && (h.ships() || h.follows()) {
		h.add(false, "silent", "check that redoubtd is running at the other site and that the network link is up", "no contact with the other site")
	}
	if r := g.GetReverse(); r.GetLastError() != "" && !r.GetConnected() {
		h.add(false, "reverse-silent", "the connection is retried automatically; check that redoubtd is running on the protected host and that no firewall blocks its port", "reverse replication to %s is interrupted: %s", r.GetPeer(), r.GetLastError())
	} else if r != nil && !r.GetConnected() {
		h.add(false, "reverse-silent", "check that redoubtd is running on the protected host and that no firewall blocks its port", "reverse replication has no contact with %s", r.GetPeer())
	}
	h.lag()
}

// capture reports snapshots that keep failing or stay postponed. The lag shows how much that matters.
func (h *health) capture() {
	switch c := h.g.GetCapture(); {
	case c.GetProblem() == "":
	case c.Postponed:
		h.add(false, "snapshot-postponed", c.Hint, "there are no new recovery points, because the VM's next snapshot has to wait: %s", c.Problem)
	default:
		h.add(true, "snapshot-failed", c.Hint, "there are no new recovery points, because snapshots of the VM fail: %s", c.Problem)
	}
}

func (h *health) journal() {
	j := h.g.GetJournal()
	if j.GetMaxBytes() == 0 {
		return
	}
	part := float64(j.GetUsedBytes()) / float64(j.GetMaxBytes())
	if part >= journalWarning {
		h.add(part >= journalCritical, "journal-full", "the journal keeps writes until the other site has stored them: restore the link, resume replication, or raise journal.max",
			"the journal is %.0f %% full", part*100)
	}
	held := h.g.GetState() == states.Paused || !h.g.GetLink().GetConnected() && h.ships()
	if lasts := time.Duration(j.GetLastsSeconds() * float64(time.Second)); held && j.LastsSeconds != nil && lasts < lastsWarning {
		h.add(lasts < lastsCritical, "journal-lasts", "", "at the current write rate, the journal will be full in about %s", lasts.Round(time.Second))
	}
	if j.GetGaveUpLsn() > 0 && j.GetGaveUpLsn() > j.GetWholeLsn() {
		h.add(false, "kept", "", "to free space, the journal discarded writes that the secondary site has stored but not yet with full redundancy")
	}
}

const nodeListHint = "run `redoubt node list` to see which nodes are down"

const lostSegmentsHint = "if the host's disks are intact, run `redoubt resync %[1]s` to get usable recovery points again. " +
	"The alert stays until the unreadable points are deleted. If you need no old point, and the group has no lock or hold and the site does not delay deletions, " +
	"you can instead run `redoubt group unprotect %[1]s --delete-points`, then redoubt group protect %[1]s. " +
	"If a segment has lost all its shards, a resync may never finish: delete the points, or protect the disks under a new group name"

func (h *health) history() {
	r := h.g.GetRedundancy()
	switch {
	case r.GetLostSegments() > 0:
		h.add(true, "redundancy", fmt.Sprintf(lostSegmentsHint, h.g.GetId()),
			"%d of %d segments are lost, because too few of their shards remain; recovery points that need them cannot be read", r.GetLostSegments(), r.GetSegments())
	case r.GetBareSegments() > 0:
		h.add(true, "redundancy", nodeListHint, "%d of %d segments have no redundancy left: if one more shard is lost, they cannot be read", r.GetBareSegments(), r.GetSegments())
	case r.GetDegradedSegments() > 0:
		h.add(false, "redundancy", nodeListHint, "%d of %d segments are not fully redundant", r.GetDegradedSegments(), r.GetSegments())
	}
}

// gap: what a full journal has led to, or soon will.
func (h *health) gap() {
	if o := h.g.GetOverflow(); o != nil {
		h.add(false, "overflow", "", "the journal overflowed after write number %d%s and dropped the writes up to number %d: %s of changed blocks remain to be sent; older recovery points remain usable",
			o.AfterLsn, dated(o.GetSince()), o.UpToLsn, FormatSize(o.DirtyBytes))
	}
	if p := h.g.GetGap(); p.GetCause() == timeline.GapResync.String() && h.g.GetBaselineLsn() == 0 { // as with a seed
		h.add(false, "gap", "", "%s: there is no recovery point until the secondary site has caught up", p.Cause)
	} else if p != nil {
		h.add(false, "gap", "", "%s: there is no recovery point after position %d:%d%s until the secondary site has caught up; older recovery points remain usable",
			p.Cause, p.Epoch, p.AfterLsn, dated(p.GetSince()))
	}
	// An eighth of room is left: what comes next is failed writes.
	if j := h.g.GetJournal(); h.g.GetRole() == states.RoleSource && !h.g.GetReadOnly() && holdsBack(j) && j.UsedBytes > j.MaxBytes/8*7 {
		h.add(true, "writes-fail", "restore the link, raise journal.max, or set journal.on_full: track",
			"the journal is almost full: writes will soon block for %s and then fail", time.Duration(j.FullWaitNs))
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
func (h *health) unreadable(why, wayOut string) {
	if why != "" {
		h.add(true, "unreadable", cmp.Or(wayOut, nodeListHint+"; to try an earlier recovery point, run redoubt failover test "+h.g.GetId()+" --at TIME"), "the newest recovery point cannot be opened on this node: %s", why)
	}
}

// check: what the last recovery check came to. One that could not run says nothing
// about the point.
func (h *health) check() {
	c := h.g.GetLastCheck()
	switch id := h.g.GetId(); {
	case c == nil || c.GetPassed():
	case c.GetNotRun():
		h.add(false, "check-not-run", "run `redoubt check receipt "+id+"` to see why the check could not run", "the last recovery check (named %s, on node %s) could not examine the disks", c.GetScript(), c.GetNode())
	default:
		h.add(true, "check-failed", "run `redoubt check receipt "+id+"` for details, then check an earlier recovery point", "the last recovery check (named %s) failed at recovery point %d:%d", c.GetScript(), c.GetEpoch(), c.GetLsn())
	}
}

// firstCopy: why there is no recovery point yet.
func (h *health) firstCopy() {
	id, d := h.g.GetId(), h.g.GetDelays()
	switch {
	case d.GetSeeding():
		h.add(false, "seeding", "if the import was interrupted, run `redoubt seed import` again at the secondary site, or run `redoubt resync "+id+"` to copy the rest over the network",
			"a seed (a file with a copy of the disks) is being imported: there is no recovery point yet")
	case d.GetFirstCopy() != "":
		h.add(false, "first-copy-waits", "the setting link.first_copy delays the first copy; to carry the disks to the secondary site in a seed file, run `redoubt seed export "+id+" FILE` on the protected host",
			"the first copy is waiting %s, so there is no recovery point yet", d.GetFirstCopy())
	default:
		h.add(false, "copying", "", "the first copy is in progress: there is no recovery point yet")
	}
}

// limitHint names the limit that a lag comes of, if it does.
func (h *health) limitHint() string {
	if l := h.g.GetDelays().GetLimit(); l != "" {
		return "replication is held back by " + l
	}
	return ""
}
