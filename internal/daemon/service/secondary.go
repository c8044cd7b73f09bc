package service

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/compare"
	"github.com/redoubt-dr/redoubt/internal/server/register"
	"github.com/redoubt-dr/redoubt/internal/share/sharing"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vm/home"
	"github.com/redoubt-dr/redoubt/target/export"
	"github.com/redoubt-dr/redoubt/timeline"
)

// secondary describes the groups that the secondary site keeps, as this master target
// knows them from the catalog, its store and the disks that it exports.
type secondary struct {
	node   Node
	target *Target // nil without the role
	held   *heldRequests
}

func (s *secondary) groups(want redoubt.GroupID) []*adminv1.Group {
	if s.target == nil {
		return nil
	}
	var out []*adminv1.Group
	rpoTarget, archived := s.target.Policies.RPOTargets(), s.target.Archiver.Groups()
	for _, g := range s.target.Node.Catalog().Groups() {
		if want == "" || g.ID == want {
			group := s.group(g)
			group.RpoTargetSeconds = secondsIfSet(rpoTarget(&g))
			group.Archive = archived(&g)
			shares := s.target.Shares.Shares(g)
			sharing.Apply(group.Disks, shares)
			group.Shares = sharing.Messages(shares)
			if group.Machine == nil {
				group.Machine = home.Reported(s.target.Node.Catalog(), group)
			}
			if m := group.Machine; m != nil && !m.Server { // A runner does not know whether it runs a server's copy.
				d, _ := register.Description(s.target.Node.Catalog(), g)
				m.Server = d != nil
			}
			if m := group.Machine; m.GetServer() && m.State == states.VMUnknown {
				if d, _ := s.downtime(group.Id); d != nil && !d.Running {
					m.State = states.VMOff
				}
			}
			out = append(out, group)
		}
	}
	return out
}

func (s *secondary) group(g catalog.Group) *adminv1.Group {
	out := &adminv1.Group{
		Id: string(g.ID), Uuid: g.UUID, Role: states.RoleTarget, State: g.State.String(), Epoch: uint64(g.Epoch), Lineage: admin.FromLineage(g.Lineage),
		Writer: g.Writer, Owner: string(g.Owner), Source: g.Source, SourceAddress: g.SourceAddr,
		Committed: admin.FromPosition(g.Committed), CommittedTime: admin.FromNanos(g.CommittedTime), BaselineLsn: uint64(g.Baseline),
		Redundancy: s.redundancy(g), Retention: s.retentionStatus(g.ID), HasLossReceipt: g.Receipt != nil,
	}
	out.LastCheck = s.lastCheck(g.ID)
	out.Verify, out.ResyncReason = s.lastVerified(g), s.target.Node.Catalog().Binding(g.ID).Lost
	out.Standing = s.standing(g.ID)
	at, behind := s.visible(g)
	out.Gap = behind
	for _, op := range g.AllowedOperations() {
		out.AllowedOperations = append(out.AllowedOperations, op.String())
	}
	if head, seen, contact := s.target.Store.Head(g.ID); head > 0 {
		if head < g.Committed.LSN { // it was told to the owner alone
			head, seen = g.Committed.LSN, time.Unix(0, g.CommittedTime)
		}
		out.Head, out.HeadTime = &adminv1.Position{Epoch: uint64(g.Epoch), Lsn: uint64(head)}, stamp(seen)
		heard := s.target.Store.LastHeard(g.ID)
		out.Link = &adminv1.Link{Connected: time.Since(heard) < contactFresh, Peer: g.Writer, LastContact: stamp(heard)}
		if g.State != catalog.StateUnprotected { // else nothing is on its way
			out.LagSeconds = targetLag(head > g.Committed.LSN || behind != nil, seen.Add(s.target.Store.Idle(g.ID)), at, contact, s.target.Store.Waits(g.ID))
		}
	} else if contact.IsZero() && g.State == catalog.StateProtected && time.Since(s.node.Started) > firstContact {
		out.Link = &adminv1.Link{Peer: g.Writer}
	}
	out.Production = s.productionStatus(g)
	s.noteCapture(out, g)
	s.noteDelays(out, &g)
	if g.PromotedAt != 0 {
		out.Promotion = promotion(s.target.Node.Catalog(), g)
		out.Rollback = unfinishedRollback(s.target.Node.Catalog(), g)
	}
	if j, ok := s.target.Node.Catalog().Job(g.ID, 0); ok && (j.Running() || j.State == catalog.JobCancelling) {
		out.Job = jobInfo(j)
	}
	for _, d := range g.Disks {
		out.Disks = append(out.Disks, &adminv1.Disk{Id: uint32(d.ID), Name: d.Name, Size: d.Size})
	}
	if p, ok := s.target.Exports.Production(g.ID); ok && !movedSince(out, p.Instance.Epoch) {
		out.Disks = exportDisks(p.Instance)
		out.Head, out.HeadTime = admin.FromPosition(p.Head), admin.FromNanos(p.HeadTime)
		out.Link = link(p.Sender)
		out.Figures = groupFigures(p.Instance.Stats())
		st, f := p.Instance.Journal()
		out.Journal = &adminv1.Journal{UsedBytes: uint64(st.UsedBytes), MaxBytes: uint64(st.MaxBytes), TailLsn: uint64(st.Tail), Figures: journalFigures(st, f)}
		out.Reverse = reverseStatus(p.Reverse, g)
	}
	s.notePlacements(out)
	out.VmFailback, out.VmwareGuest = s.vmFailbackStatus(g), s.target.hasVM(g.ID)
	fault := s.target.Exports.Fault(g)
	out.Error, out.Hint = fault.Text, fault.Hint
	return out
}

// noteCapture makes the lag of a group with snapshot capture at least the age of its newest point.
func (s *secondary) noteCapture(out *adminv1.Group, g catalog.Group) {
	c := s.target.Node.Catalog()
	newest, captured := c.NewestCut(g.ID)
	if !captured || g.State == catalog.StateUnprotected {
		return
	}
	out.Capture = cmp.Or(home.ReportedCapture(c, g), &adminv1.Capture{})
	noteScan(out.Capture, s.target.Store.Delays(g.ID).Scan)
	if newest.Time == 0 {
		out.LagSeconds = nil
		return
	}
	out.Capture.NewestStored = admin.FromNanos(newest.Time)
	out.LagSeconds = new(max(out.GetLagSeconds(), *lag(time.Unix(0, newest.Time))))
}

// contactFresh is how long a connected writer may be silent.
const contactFresh = 5 * time.Second

// firstContact is how long after its start a node has heard of a writer that lives.
const firstContact = 30 * time.Second

// targetLag is the RPO as the secondary knows it: how much older the newest
// safe write is than head, the last moment at which the writer was known to be ahead,
// plus the silence since. Nothing is lost while it is not and heartbeats come. In a gap the
// newest safe write is the last point before it.
// What has waited here for its commit is no younger, whatever the clocks say. It is
// nil, unknown, while writes come and none is safe yet: safe is 0.
func targetLag(behind bool, head time.Time, safe int64, contact time.Time, waits time.Duration) *float64 {
	if behind && safe == 0 {
		return nil
	}
	v := 0.0
	if behind {
		v = max(waits.Seconds(), head.Sub(time.Unix(0, safe)).Seconds())
	}
	if silent := time.Since(contact); silent > contactFresh {
		v += silent.Seconds()
	}
	return &v
}

// visible returns the newest point of the group and its time, and the gap that
// lies behind it, if there is one.
func (s *secondary) visible(g catalog.Group) (at int64, behind *adminv1.Gap) {
	list := s.target.Node.Catalog().Gaps(g.ID)
	if in, ok := timeline.GapAt(list, g.Written(g.Committed)); ok {
		return in.Since, gap(in)
	}
	return g.CommittedTime, nil
}

func gap(g timeline.Gap) *adminv1.Gap {
	return &adminv1.Gap{Epoch: uint64(g.Epoch), AfterLsn: uint64(g.After), WholeLsn: uint64(g.Whole),
		Since: admin.FromNanos(g.Since), Until: admin.FromNanos(g.Until), Cause: g.Cause.String()}
}

func gaps(list []timeline.Gap) (out []*adminv1.Gap) {
	for _, g := range list {
		out = append(out, gap(g))
	}
	return out
}

func promotion(c *catalog.Catalog, g catalog.Group) *adminv1.Promotion {
	return &adminv1.Promotion{
		Position: admin.FromPosition(g.Promoted), Epoch: uint64(export.ServingOf(c, g).First), Promoted: admin.FromNanos(g.PromotedAt),
		Node: g.Writer, Committed: g.State != catalog.StateFailoverCommitPending,
		KnownHeadLsn: uint64(g.KnownHead), KnownHeadTime: admin.FromNanos(g.KnownHeadTime), UnknownSince: admin.FromNanos(g.LastContact),
		SnapshotCapture: c.OnlyCuts(g.ID, g.Written(g.Promoted).Epoch),
	}
}

func (s *secondary) redundancy(g catalog.Group) *adminv1.Redundancy {
	r, err := s.target.Store.Redundancy(g.ID)
	if err != nil {
		s.node.Logger.Warn("cannot determine the redundancy of a group's segments", "group", string(g.ID), "err", err)
	}
	k, m := s.target.Node.Catalog().Code(g.K, g.M)
	accepted, bare := s.target.Store.AcceptedLoss(&g)
	accepted = min(accepted, r.Lost) // The catalog may have changed between the two counts.
	return &adminv1.Redundancy{Data: uint32(k), Parity: uint32(m), WantedData: uint32(g.K), WantedParity: uint32(g.M), UncopiedSegments: r.Uncopied,
		Segments: r.Segments, DegradedSegments: r.Degraded - accepted, BareSegments: r.Bare - min(bare, r.Bare), LostSegments: r.Lost - accepted, StoredBytes: r.Bytes,
		AcceptedSegments: accepted, OnlyOldPointsLost: s.target.Store.OnlyOldPointsLost(g.ID)}
}

func (s *secondary) retentionStatus(id redoubt.GroupID) *adminv1.RetentionStatus {
	k, stuck, err := s.target.Store.Retention().State(id)
	if err != nil {
		return nil // the group is new
	}
	out := &adminv1.RetentionStatus{Plans: k.Plans, DroppedSegments: k.DroppedSegments, FreedBytes: k.FreedBytes, Pins: uint32(len(k.Pins)),
		CompactionBacklog: s.target.compactionBacklog(id)}
	if k.Plan != nil {
		out.SegmentsLeft = k.Plan.Left()
	}
	out.Stopped, out.Lock = errorText(cmp.Or(s.target.Store.DroppedWrites(id), stuck)), lockStatus(s.target.Node.Catalog(), id)
	return out
}

// lastVerified is what the group's status says of comparisons at the secondary.
func (s *secondary) lastVerified(g catalog.Group) *adminv1.VerifyStatus {
	v, _ := s.target.Store.Verified(&g) // the node's health reports a document that cannot be read
	if v == (compare.Standing{}) {
		return nil
	}
	out := &adminv1.VerifyStatus{FullFinished: admin.FromNanos(v.Full), OverdueAt: admin.FromNanos(v.Overdue),
		Overdue: v.Overdue != 0 && time.Now().UnixNano() > v.Overdue, Suspicion: v.Suspicion, Trust: trustMessage(v.Status())}
	if v.Last != nil {
		out.Last = verification(*v.Last, nil)
		out.Last.By = catalog.SourceWriter(g.Source)
	}
	return out
}

// standing is what is decided about a group, as the catalog has it.
func (s *secondary) standing(id redoubt.GroupID) *adminv1.Standing {
	st := s.target.Node.Catalog().Standing(id)
	if st.By == "" && st.Since == 0 && st.Erased == 0 {
		return nil
	}
	out := &adminv1.Standing{By: st.By, Since: admin.FromNanos(st.Since), Reason: st.Reason}
	if st.Erased != 0 {
		out.Deletion = &adminv1.Deletion{Began: admin.FromNanos(st.ErasedAt), Segments: st.ErasedSegments, Bytes: st.ErasedBytes}
		for _, n := range st.Left {
			out.Deletion.NodesLeft = append(out.Deletion.NodesLeft, string(n))
		}
	}
	return out
}

func reverseStatus(r *export.ReverseStatus, g catalog.Group) *adminv1.Reverse {
	if r == nil {
		return nil
	}
	out := &adminv1.Reverse{
		Connected: r.Connected, Peer: states.HostWriter(g.Source), BytesToCopy: r.Plan.Bytes, BytesCopied: r.Copied, WireBytes: r.BytesWire, RawBytes: r.BytesRaw,
		Figures: shipFigures(r.SenderStatus), InSync: r.InSync, Committed: admin.FromPosition(redoubt.Position{Epoch: g.Epoch, LSN: r.Acked}),
	}
	out.Proof = &adminv1.Proof{Proven: stamp(r.Proof.Proven), Step: r.Proof.Step, DoneBlocks: r.Proof.Done, AllBlocks: r.Proof.All, RepairedBytes: r.Proof.Repaired, Branch: r.Proof.Branch}
	if err := r.Proof.Err; err != nil {
		out.Proof.Error, out.Proof.Hint, out.Proof.ProductionDamaged = err.Error(), redoubt.Hint(err), errors.Is(err, export.ErrProductionDiffers)
	}
	if r.Connected { // the age of what is not acknowledged is known while there is a stream
		out.LagSeconds = proto.Float64(r.LagTime.Seconds())
	}
	if r.LastError != nil {
		out.LastError = r.LastError.Error()
		if hint := redoubt.Hint(r.LastError); hint != "" {
			out.LastError += "; " + hint
		}
	}
	return out
}

func (s *secondary) exports(want redoubt.GroupID) []*adminv1.Export {
	if s.target == nil {
		return nil
	}
	s.target.Shares.Refresh()
	var out []*adminv1.Export
	for _, in := range slices.Concat(s.target.Exports.Instances(), s.target.Exports.Copies()) {
		if want == "" || in.Group == want {
			out = append(out, s.exportInfo(in))
		}
	}
	return out
}

func (s *secondary) exportInfo(in *export.Instance) *adminv1.Export {
	x := &adminv1.Export{
		Id: in.ID, Group: string(in.Group), Kind: string(in.Kind), Position: admin.FromPosition(in.Point), Time: stamp(in.Time),
		Socket: in.Socket, Disks: exportDisks(in), Node: s.node.Name, Created: timestamppb.New(in.Created), OverlayBytes: in.Bytes(),
		Label: in.Label, Placement: placementInfo(s.target.Dispatcher.Placement(in.Group, in.ID)),
	}
	for _, d := range x.Disks {
		u := in.Users(d.Name)
		d.Programs, d.Mounts, d.UnknownClients, d.Unfrozen = u.Programs, u.Mounts, uint32(u.Unknown), d.Clients > 0
		d.Flushes = true // Version 0.6.0 checks it.
	}
	sharing.Apply(x.Disks, s.target.Shares.SharesOf(in))
	addMountCommands(x)
	if h, ok := in.Hydration(); ok {
		x.Hydration = &adminv1.Hydration{DoneBytes: h.Done, TotalBytes: h.Total, Complete: h.Complete}
		x.Hydration.Error = strings.ReplaceAll(errorText(h.Err), "\n", "; ") // each unreadable shard adds a line
		x.Hydration.Hint = cmp.Or(redoubt.Hint(h.Err), h.Paused)
	}
	return x
}

func exportDisks(in *export.Instance) []*adminv1.Disk {
	var out []*adminv1.Disk
	st := in.Stats()
	for _, d := range in.CurrentDisks() {
		out = append(out, &adminv1.Disk{Id: uint32(d.ID), Name: d.Name, Size: d.Size, Socket: in.Socket, Export: d.Name, Uri: nbdURI(d.Name, in.Socket),
			Clients: uint32(in.Clients(d.Name)), Figures: diskFigures(st, d.ID)})
	}
	return out
}

// lastCheck is the group's newest recovery check; nil if there was none.
func (s *secondary) lastCheck(id redoubt.GroupID) *adminv1.Check {
	cs := s.target.Node.Catalog().Checks(id)
	if len(cs) == 0 {
		return nil
	}
	return checkInfo(&cs[len(cs)-1], false)
}
