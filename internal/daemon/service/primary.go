package service

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/relay/report"
	"github.com/redoubt-dr/redoubt/internal/server"
	"github.com/redoubt-dr/redoubt/internal/server/agent"
	"github.com/redoubt-dr/redoubt/internal/share/sharing"
	"github.com/redoubt-dr/redoubt/internal/site/states"
	"github.com/redoubt-dr/redoubt/internal/vm/home"
	"github.com/redoubt-dr/redoubt/ship"
	"github.com/redoubt-dr/redoubt/source"
)

// primary describes the groups whose disks this host protects, as far as the host knows.
type primary struct {
	node   Node
	source Source // nil without the role
	meter  report.Meter

	policies HostPolicies // nil until FollowPolicies
}

func (s *primary) groups(want redoubt.GroupID) []*adminv1.Group {
	if s.source == nil {
		return nil
	}
	var out []*adminv1.Group
	for _, g := range s.source.Groups() {
		if st := g.Status(); want == "" || st.ID == want {
			group := s.group(st)
			group.Machine = machineAtHome(g)
			shares := s.node.Shares.Shares(g)
			sharing.Apply(group.Disks, shares)
			group.Shares = sharing.Messages(shares)
			if group.Capture = home.CaptureOf(g, st, time.Now()); st.Role.Mode == source.ModeWriter {
				noteScan(group.Capture, st.Delays.Scan)
			}
			if group.Capture != nil && group.LagSeconds != nil {
				group.LagSeconds = home.CaptureLag(g, st, time.Now())
			}
			if s.policies != nil {
				group.RpoTargetSeconds = secondsIfSet(s.policies.RPOTarget(group.Id))
			}
			out = append(out, group)
		}
	}
	for _, f := range s.source.Failures() {
		if want == "" || f.ID == want {
			out = append(out, s.failed(f))
		}
	}
	return out
}

// failed describes a group that could not be opened: nothing is known of it
// but its configuration.
func (s *primary) failed(f source.Failure) *adminv1.Group {
	if errors.Is(f.Err, agent.ErrCopy) {
		return &adminv1.Group{Id: string(f.ID), Role: states.RoleSource, State: states.Copy, Source: s.node.Name, SourceAddress: s.node.Advertise}
	}
	out := &adminv1.Group{Id: string(f.ID), Role: states.RoleSource, State: states.Failed, Source: s.node.Name, SourceAddress: s.node.Advertise,
		Error: f.Err.Error(), Hint: redoubt.Hint(f.Err), ReadOnly: true, ReadOnlyReason: "the group could not be opened; redoubtd keeps retrying"}
	for _, d := range f.Disks {
		out.Disks = append(out.Disks, &adminv1.Disk{Name: d.Name, Path: d.Path, ReadOnly: true, ReadOnlyReason: out.ReadOnlyReason})
	}
	return out
}

func (s *primary) group(st source.Status) *adminv1.Group {
	out := &adminv1.Group{
		Id: string(st.ID), Uuid: st.UUID, Role: states.RoleSource, State: sourceState(st), Epoch: uint64(st.Role.Epoch),
		Lineage: admin.FromLineage(st.Role.Lineage), Source: s.node.Name, SourceAddress: s.node.Advertise,
		Head: admin.FromPosition(st.Head), HeadTime: stamp(st.HeadAt), DurableLsn: uint64(st.Durable), AppliedLsn: uint64(st.Applied),
		Committed:      admin.FromPosition(redoubt.Position{Epoch: st.Role.Epoch, LSN: st.Acked}),
		Journal:        &adminv1.Journal{UsedBytes: uint64(st.Journal.UsedBytes), MaxBytes: uint64(st.Journal.MaxBytes), TailLsn: uint64(st.Tail), Figures: journalFigures(st.Journal, st.Figures)},
		Copy:           &adminv1.CopyProgress{DoneBytes: st.CopyDone, TotalBytes: st.CopyTotal, Complete: st.CopyComplete, Comparing: st.Comparing, DifferingBytes: st.CopyDiffering},
		HasLossReceipt: st.HasReceipt, LagSeconds: lag(st.AckedAt), Link: sourceLink(st),
	}
	if st.Role.Mode != source.ModeWriter || st.LeaseOver {
		out.ReadOnly, out.ReadOnlyReason = true, readOnlyReason(st)
	}
	if st.Role.Mode != source.ModeWriter {
		out.LagSeconds = nil
	}
	if x := st.Stopped; x != nil {
		noteStopped(out, x)
	}
	if w := st.Welcome; w != nil {
		out.Writer, out.Owner, out.BaselineLsn = w.Writer, w.Owner, uint64(w.Baseline)
	}
	out.BaselineLsn = cmp.Or(out.BaselineLsn, uint64(st.Baseline))
	keptRecords(out.Journal, st)
	out.Overflow = overflow(st)
	out.Journal.HoldsBack, out.Journal.FullWaitNs = !st.Track, uint64(st.FullWait)
	out.Standing, out.Journal.LastsSeconds = sourceStanding(st), lasts(st)
	if st.Hold.State == states.Unprotected {
		out.LagSeconds, out.Copy = nil, nil // nothing is on its way
	}
	out.Error, out.Hint = errorText(st.Err), redoubt.Hint(st.Err)
	out.ResyncReason = st.Lost
	if st.Lost != "" && st.Welcome != nil { // the journal frees its records without sending them
		out.Committed, out.LagSeconds = admin.FromPosition(st.Welcome.Committed), nil
	}
	if out.Delays = delays(st.Delays, st.Seeding); st.Seeding || st.Delays.FirstCopy != "" {
		out.LagSeconds, out.Copy = nil, nil // no write is safe, and nothing is on its way
	}
	if g := protectedHere(s.source, st.ID); g != nil {
		out.Verify = briefly(verifyStatus(g))
	}
	out.Disks, out.Figures, out.Bookmarks = s.disks(st), groupFigures(st.Images), bookmarkFigures(st.Bookmarks)
	out.Way = s.way(st, out)
	return out
}

// sourceState names the state as far as the source knows it.
func sourceState(st source.Status) string {
	switch {
	case st.Lost != "":
		return states.ResyncRequired
	case st.Role.Mode == source.ModeFenced:
		return states.Fenced
	case st.Role.Mode == source.ModeReplica && st.Whole:
		return states.Replica
	case st.Role.Mode == source.ModeReplica:
		return states.Resyncing
	case st.Stopped != nil:
		return states.Quiesced
	case st.Hold.State != "":
		return st.Hold.State
	case st.Refused != nil:
		return states.Refused
	case !st.CopyComplete && (st.Comparing || st.CopyAgain):
		return states.Resyncing
	case !st.CopyComplete, st.Sender != nil && st.Acked < st.Sender.Baseline: // the first point needs what was written during the copy
		return states.InitialSync
	case st.GapOn:
		return states.Resyncing
	}
	return states.Protected
}

const leaseExpired = "this host has had no contact with the secondary site for longer than its lease setting allows; writes resume at the next contact"

func readOnlyReason(st source.Status) string {
	if st.Stopped != nil {
		return stoppedReason(st.Stopped)
	}
	if st.Role.Moved {
		return "another host of the cluster protects the VM now; this host keeps the group only while it has branches (see redoubt branch list)"
	}
	if st.LeaseOver {
		return leaseExpired
	}
	if st.Role.Mode == source.ModeReplica {
		return "the disks receive reverse replication from the secondary site; fail back to make them writable"
	}
	return "fenced: epoch " + st.Role.FencedBy.Current().String() + " has begun, in which only another host or node may write"
}

// noteStopped says at a source that its writers are stopped, and what to do
// when no master target answers.
func noteStopped(out *adminv1.Group, x *source.Stopped) {
	out.ReadOnly, out.ReadOnlyReason = true, stoppedReason(x)
	out.Job = &adminv1.Job{Id: x.Job, Group: out.Id, Kind: catalog.JobPlanned.String(), State: catalog.JobRunning.String(), Step: catalog.StepQuiesce.String(),
		HeadLsn: uint64(x.Head), LimitMs: uint64(x.Limit.Milliseconds()), PausedMs: uint64(time.Since(x.Since).Milliseconds()), Hint: x.Hint}
	out.Job.Error = errorText(x.Err)
}

func stoppedReason(x *source.Stopped) string {
	why := fmt.Sprintf("writes are stopped for the planned failover (job %d); the pause has lasted %s so far", x.Job, time.Since(x.Since).Round(time.Second))
	if x.Err != nil {
		why += "; the secondary site cannot be reached to learn the outcome, so the disks stay read-only until it responds"
	}
	return why
}

// answerFresh is how old the last answer may be of a secondary that is asked each
// second: its nodes are asked one after the other, and one that is away takes 5 s.
const answerFresh = 15 * time.Second

// sourceLink is the stream to the secondary, or what it answers to a source that
// ships nothing.
func sourceLink(st source.Status) *adminv1.Link {
	if sd := st.Sender; sd != nil {
		out := link(*sd)
		if st.ContactAt.After(sd.Heard) { // on an earlier stream, or on none
			out.LastContact = stamp(st.ContactAt)
		}
		return out
	}
	asks := st.Role.Mode != source.ModeWriter || st.Hold.State != "" || st.Seeding
	out := &adminv1.Link{Connected: asks && time.Since(st.ContactAt) < answerFresh, LastContact: stamp(st.ContactAt)}
	if w := st.Welcome; w != nil && w.Owner != "" {
		out.Peer = states.NodeWriter(w.Owner)
	}
	return out
}

// sourceStanding is what is decided about a group, as its source knows it.
func sourceStanding(st source.Status) *adminv1.Standing {
	out := &adminv1.Standing{By: st.Hold.By, Since: admin.FromNanos(st.Hold.Since), Reason: st.Hold.Reason}
	if st.Ask != nil {
		out.Untold = st.Ask.Op
	}
	if st.Hold == (ship.Hold{}) && out.Untold == "" {
		return nil
	}
	return out
}

// overflow is what the journal at the source has given up, nil if nothing.
func overflow(st source.Status) *adminv1.Overflow {
	if !st.GapOn {
		return nil
	}
	return &adminv1.Overflow{AfterLsn: uint64(st.Gap.From), UpToLsn: uint64(st.Gap.UpTo), DirtyBytes: st.Gap.Dirty,
		Since: stamp(time.Unix(0, st.Gap.Since)), Until: stamp(time.Unix(0, st.Gap.Until))}
}

// keptRecords adds what the source keeps beyond the ack, and up to where.
func keptRecords(j *adminv1.Journal, st source.Status) {
	if st.Sender != nil {
		j.WholeLsn, j.KeptBytes, j.GaveUpLsn = uint64(st.Sender.Whole), uint64(st.Sender.Kept), uint64(st.Sender.GaveUp)
	}
}

// lasts is how long the journal lasts, in the schema's form.
func lasts(st source.Status) *float64 {
	if st.Lasts == 0 {
		return nil
	}
	return proto.Float64(st.Lasts.Seconds())
}

// lag returns the age of the oldest write that is not yet safe, in seconds.
func lag(oldest time.Time) *float64 {
	v := 0.0
	if !oldest.IsZero() {
		v = max(0, time.Since(oldest).Seconds())
	}
	return &v
}

func (s *primary) exports(want redoubt.GroupID) []*adminv1.Export {
	if s.source == nil {
		return nil
	}
	s.node.Shares.Refresh()
	var out []*adminv1.Export
	for _, g := range s.source.Groups() {
		st := g.Status()
		if want != "" && st.ID != want {
			continue
		}
		disks, refused := s.disks(st), g.RefusedNames()
		for _, d := range disks {
			if name := refused[d.Name]; name != "" {
				d.NewClientExport, d.RemoteUri = name, remoteURI(name, st.Remote, s.node.Advertise)
			}
			u, unfrozen := g.Users(d.Name)
			unfrozen = unfrozen && machineAtHome(g).GetName() == "" // a guest is shut down
			d.Programs, d.Mounts, d.UnknownClients, d.Unfrozen = u.Programs, u.Mounts, uint32(u.Unknown), unfrozen
			d.Flushes = true // Version 0.6.0 checks it.
			if d.Devices = u.Devices; st.Capture != nil {
				d.Devices = s.serverDevices(st.ID, d.Name)
			}
		}
		sharing.Apply(disks, s.node.Shares.Shares(g))
		out = append(out, &adminv1.Export{Id: string(st.ID), Group: string(st.ID), Kind: "production", Socket: st.Socket,
			Disks: disks, Node: s.node.Name, Created: timestamppb.New(s.node.Started)})
	}
	return out
}

// serverDevices returns the device of a disk, if the group is this whole server.
func (s *primary) serverDevices(id redoubt.GroupID, disk string) (devices []string) {
	if r, _ := server.ReadRecord(s.node.Config.DataDir); r != nil && r.Group == id { // the group's health reports an error
		for _, d := range r.Disks {
			if d.Name == disk {
				devices = append(devices, "/dev/"+d.Device)
			}
		}
	}
	return devices
}

func (s *primary) disks(st source.Status) []*adminv1.Disk {
	var out []*adminv1.Disk
	for _, d := range st.Disks {
		a := &adminv1.Disk{Id: uint32(d.ID), Name: d.Name, Size: d.Size, Path: st.Paths[d.Name], Socket: st.Socket, Export: d.Name, Uri: nbdURI(d.Name, st.Socket), RemoteUri: remoteURI(d.Name, st.Remote, s.node.Advertise),
			Clients: uint32(st.Clients[d.Name]), Figures: diskFigures(st.Images, d.ID)}
		if st.Role.Mode != source.ModeWriter || st.Stopped != nil || st.LeaseOver {
			a.ReadOnly, a.ReadOnlyReason = true, readOnlyReason(st)
		}
		if st.Capture != nil { // nothing is served
			a.Socket, a.Export, a.Uri = "", "", ""
		}
		if i := slices.Index(st.Joining, d.ID); i >= 0 {
			a.Joining = &adminv1.JoinProgress{}
			if i == 0 {
				a.Joining.DoneBytes, a.Joining.TotalBytes = st.JoinDone, st.JoinTotal
			}
		}
		out = append(out, a)
	}
	return out
}

// remoteURI returns how clients elsewhere name an export, or "" if it is not
// served over TCP. advertise is the address under which others reach this node:
// its host stands for a listener on all addresses.
func remoteURI(export string, r source.Remote, advertise string) string {
	if r.Addr == nil {
		return ""
	}
	host, port, err := net.SplitHostPort(r.Addr.String())
	if err != nil {
		return ""
	}
	if ip := net.ParseIP(host); ip == nil || ip.IsUnspecified() {
		if host, _, err = net.SplitHostPort(advertise); err != nil {
			return ""
		}
	}
	scheme := "nbd"
	if r.TLS {
		scheme = "nbds"
	}
	return scheme + "://" + net.JoinHostPort(host, port) + "/" + export
}
