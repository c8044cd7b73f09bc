package sharing

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
	"github.com/redoubt-dr/redoubt/internal/share/agent"
)

// The values of adminv1.Share.State.
const (
	StateStored   = "stored"
	StateStarting = string(agent.Starting)
	StateReady    = string(agent.Ready)
	StateFailed   = string(agent.Failed)
)

// maxText limits an error or a hint, which may be stored in the catalog.
const maxText = 500

// A report is the state of a share, as the daemon with its portal knows it.
type report struct {
	Disk        redoubt.DiskID  `json:"disk"`
	Revision    int64           `json:"revision"` // of the settings
	Target      string          `json:"target"`
	Serial      string          `json:"serial"`
	Portal      string          `json:"portal"`
	State       agent.State     `json:"state"`
	Error       string          `json:"error,omitempty"`
	Hint        string          `json:"hint,omitempty"`
	Connections int             `json:"connections,omitempty"` // of the agent, to the disk's NBD export
	Sessions    []agent.Session `json:"sessions,omitempty"`
}

func (r *report) fail(err error) {
	r.State, r.Error, r.Hint = agent.Failed, redoubt.Clip(errtext.Describe(err), maxText), redoubt.Clip(redoubt.Hint(err), maxText)
}

func reportOf(all []report, disk redoubt.DiskID) *report {
	if i := slices.IndexFunc(all, func(r report) bool { return r.Disk == disk }); i >= 0 {
		return &all[i]
	}
	return nil
}

// Status describes the share of a disk. Its Share is nil if the disk has none.
type Status struct {
	*adminv1.Share
	Disk        redoubt.DiskID
	connections uint32 // as in report
}

// stored describes settings that are not in effect.
func (s *settings) stored() Status {
	return Status{Disk: s.Disk, Share: &adminv1.Share{Disk: s.Name, Test: s.Test, Initiators: s.Initiators, NoChap: len(s.Secret) == 0, WriteThrough: s.WriteThrough, State: StateStored}}
}

// status describes settings that should be in effect, given the reports of the disks' portal.
func (s *settings) status(reports []report, node string) Status {
	st, r := s.stored(), reportOf(reports, s.Disk)
	if st.State, st.Node = StateStarting, node; r == nil {
		return st
	}
	st.connections = uint32(r.Connections)
	for _, x := range r.Sessions {
		st.Sessions = append(st.Sessions, &adminv1.ShareSession{Initiator: x.Initiator, Address: x.Address})
	}
	if r.Revision == s.Revision && r.State != agent.Removing {
		st.State, st.Error, st.Hint = string(r.State), r.Error, r.Hint
		st.Target, st.Serial, st.Portal = r.Target, r.Serial, r.Portal
	}
	return st
}

// Apply adds the shares to their disks. It counts the initiators that are logged in as clients, in
// place of the agent's own connection.
func Apply(disks []*adminv1.Disk, shares []Status) {
	for _, st := range shares {
		i := slices.IndexFunc(disks, func(d *adminv1.Disk) bool { return d.Id == uint32(st.Disk) })
		if i < 0 || st.State == StateStored {
			continue
		}
		d := disks[i]
		if d.Clients -= min(d.Clients, st.connections); d.Clients == 0 && st.connections > 0 {
			d.UnknownClients, d.Programs = 0, nil
		}
		for _, s := range st.Sessions {
			d.Clients, d.Programs = d.Clients+1, append(d.Programs, describeSession(s.Initiator, s.Address))
		}
		d.Share, d.Unfrozen = st.Share, d.Unfrozen && d.Clients > 0
	}
}

// OtherClients returns how many of the NBD connections to a disk are not the agent's.
func OtherClients(connections int, disk redoubt.DiskID, shares []Status) uint32 {
	for _, st := range shares {
		if st.Disk == disk {
			connections -= int(st.connections)
		}
	}
	return uint32(max(connections, 0))
}

// Of returns the shares that Apply has added to disks.
func Of(disks []*adminv1.Disk) (out []*adminv1.Share) {
	for _, d := range disks {
		if d.Share != nil {
			out = append(out, d.Share)
		}
	}
	return out
}

// Messages returns the shares in the schema's form.
func Messages(shares []Status) (out []*adminv1.Share) {
	for _, st := range shares {
		out = append(out, st.Share)
	}
	return out
}

func describeSession(initiator, address string) string {
	return strings.TrimSuffix("iSCSI initiator "+initiator+" at "+address, " at ")
}

// Problem returns why the first share that should work does not, or nil.
func Problem(shares ...*adminv1.Share) error {
	for _, s := range shares {
		if s.State == StateStarting || s.State == StateFailed {
			cause := redoubt.NewRemoteError(cmp.Or(s.Error, "the iSCSI target has not started in time"), redoubt.ErrState)
			return &redoubt.Error{Op: opShare, Object: s.Disk, Err: cause, Hint: cmp.Or(s.Hint, "run `journalctl -u redoubt-share` on "+cmp.Or(s.Node, "the host"))}
		}
	}
	return nil
}

// Started calls read until all shares work, and returns its last result. It gives up after
// StartTimeout, or after retryTimeout if none is starting any more.
func Started(ctx context.Context, read func(context.Context) []*adminv1.Share) []*adminv1.Share {
	ctx, cancel := context.WithTimeout(ctx, StartTimeout)
	defer cancel()
	for starting := time.Now(); ; {
		shares := read(ctx)
		if slices.ContainsFunc(shares, func(s *adminv1.Share) bool { return s.State == StateStarting }) {
			starting = time.Now()
		}
		if Problem(shares...) == nil || time.Since(starting) > retryTimeout || uptime.Sleep(ctx, 250*time.Millisecond) != nil {
			return shares
		}
	}
}

// Warnings describes each Problem of the shares.
func Warnings(shares []*adminv1.Share) (out []string) {
	for _, s := range shares {
		if err := Problem(s); err != nil {
			out = append(out, errtext.WithHint(err))
		}
	}
	return out
}

// mayUnshare refuses to remove a share that does not exist, or, without force, one that is in use.
func mayUnshare(r *adminv1.UnshareDiskRequest, s *settings, reports []report) error {
	if s == nil {
		return effect.Needless(&redoubt.Error{Op: opUnshare, Object: r.GetDisk(), Err: fmt.Errorf("group %s has no such share: %w", r.GetGroup(), redoubt.ErrNotFound),
			Hint: "run `redoubt group show " + r.GetGroup() + "` to see its shares"})
	}
	for _, report := range reports {
		if report.Disk == s.Disk && len(report.Sessions) > 0 && !r.GetForce() {
			return &redoubt.Error{Op: opUnshare, Object: s.Name, Err: fmt.Errorf("%s is logged in: %w", describeSession(report.Sessions[0].Initiator, report.Sessions[0].Address), redoubt.ErrState),
				Hint: "take the disk offline there and disconnect it; --force logs the initiators out"}
		}
	}
	return nil
}

// mayReplace refuses settings that would cut off an initiator that is logged in. node has the portal.
func mayReplace(old, next *settings, newSecret bool, node, advertise string, reports []report) error {
	for _, r := range reports {
		if old == nil || r.Disk != old.Disk {
			continue
		}
		before, _ := old.portal(node, advertise)
		after, _ := next.portal(node, advertise)
		for _, s := range r.Sessions {
			var change string
			switch {
			case !slices.Contains(next.Initiators, s.Initiator):
				change = "no longer admit it"
			case before != after:
				change = fmt.Sprintf("change the portal from %s to %s", before, after)
			case old.WriteThrough != next.WriteThrough:
				change = "change --write-through"
			case newSecret:
				change = "change the secret"
			default:
				continue
			}
			return &redoubt.Error{Op: opShare, Object: old.Name, Err: fmt.Errorf("%s is logged in, and the new settings would %s: %w", describeSession(s.Initiator, s.Address), change, redoubt.ErrState),
				Hint: "the command replaces all settings, so repeat those that should stay; to change them, first disconnect the initiator, or run `redoubt disk unshare` with --force"}
		}
	}
	return nil
}

func findDisk(group redoubt.GroupID, disks []redoubt.Disk, name string) (redoubt.Disk, error) {
	if i := slices.IndexFunc(disks, func(d redoubt.Disk) bool { return d.Name == name }); i >= 0 {
		return disks[i], nil
	}
	return redoubt.Disk{}, &redoubt.Error{Op: opShare, Object: name, Err: fmt.Errorf("group %s has no such disk: %w", group, redoubt.ErrNotFound),
		Hint: "run `redoubt group show " + string(group) + "` to see its disks"}
}
