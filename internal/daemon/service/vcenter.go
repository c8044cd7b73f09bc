package service

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
	"github.com/redoubt-dr/redoubt/internal/vcenter"
)

// vcenters answers the requests about the site's vCenter.
type vcenters struct{ target *Target }

// matchWait bounds how long a request waits for the servers to be matched. The leader finishes that later.
const matchWait = time.Minute

// ConnectVCenter stores a connection that works, and matches the servers.
func (s vcenters) ConnectVCenter(ctx context.Context, r *adminv1.ConnectVCenterRequest) (*adminv1.ConnectVCenterResponse, error) {
	about, err := s.target.Guests.Connect(ctx, vcenter.Connection{Address: r.GetAddress(), User: r.GetUser(), Password: r.GetPassword(),
		Fingerprint: r.GetFingerprint(), CA: string(r.GetCa())}, r.GetAllowMissingPrivileges())
	if err != nil {
		return nil, err
	}
	out := &adminv1.ConnectVCenterResponse{}
	if len(about.Missing) > 0 {
		out.Warnings = append(out.Warnings, "powering off a VM or failing back to it may fail, because the user lacks "+strings.Join(about.Missing, ", "))
	}
	if len(about.MissingForCreate) > 0 {
		out.Warnings = append(out.Warnings, "a failback cannot create a lost VM, because the user lacks "+strings.Join(about.MissingForCreate, ", "))
	}
	out.Warnings = append(out.Warnings, s.matchServers(ctx)...)
	status, err := s.target.Guests.Status()
	out.Vcenter, out.Matches = status.Vcenter, status.Matches
	return out, err
}

func (s vcenters) matchServers(ctx context.Context) (warnings []string) {
	ctx, cancel := context.WithTimeout(effect.Ignore(ctx), matchWait)
	defer cancel()
	if err := s.target.Guests.Refresh(ctx); err != nil {
		return []string{"the servers could not be matched with their VMs yet: " + errtext.Describe(err)}
	}
	return nil
}

// DisconnectVCenter deletes the connection.
func (s vcenters) DisconnectVCenter(ctx context.Context, _ *adminv1.DisconnectVCenterRequest) (*adminv1.DisconnectVCenterResponse, error) {
	return &adminv1.DisconnectVCenterResponse{}, s.target.Guests.Disconnect(ctx)
}

// GetVCenter describes the connection and the matches.
func (s vcenters) GetVCenter(ctx context.Context, _ *adminv1.GetVCenterRequest) (*adminv1.GetVCenterResponse, error) {
	if err := s.target.Node.Barrier(ctx); err != nil {
		return nil, err
	}
	return s.target.Guests.Status()
}

// ForgetVCenterMatch matches a server again, whichever VM was recorded for it.
func (s vcenters) ForgetVCenterMatch(ctx context.Context, r *adminv1.ForgetVCenterMatchRequest) (*adminv1.ForgetVCenterMatchResponse, error) {
	if err := s.target.Guests.Forget(ctx, redoubt.GroupID(r.GetGroup())); err != nil {
		return nil, err
	}
	out := &adminv1.ForgetVCenterMatchResponse{Warnings: s.matchServers(ctx)}
	status, err := s.target.Guests.Status()
	for _, m := range status.Matches {
		if m.Group == r.GetGroup() {
			out.Match = m
		}
	}
	return out, err
}

// ListVCenterMachines lists the VMs of vCenter.
func (s vcenters) ListVCenterMachines(ctx context.Context, r *adminv1.ListVCenterMachinesRequest) (*adminv1.ListVCenterMachinesResponse, error) {
	if err := s.target.Node.Barrier(ctx); err != nil {
		return nil, err
	}
	return s.target.Guests.List(ctx, r)
}

// vcenterSetting describes the connection for the event log.
func (t *Target) vcenterSetting() string {
	s, _ := t.Guests.Settings()
	if s == nil {
		return ""
	}
	return fmt.Sprintf("address=%s user=%s fingerprint=%s own_ca=%t", s.Address, s.User, s.Fingerprint, s.CA != "")
}
