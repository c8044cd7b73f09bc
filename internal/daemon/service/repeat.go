package service

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"connectrpc.com/connect"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	registry "github.com/redoubt-dr/redoubt/internal/daemon/groups"
	"github.com/redoubt-dr/redoubt/internal/safeguard/requests"
	"github.com/redoubt-dr/redoubt/internal/site/calls"
	"github.com/redoubt-dr/redoubt/timeline"
)

// This file deals with calls that are repeated. There are two kinds:
//
//   - Most succeed without changing anything. Node.Propose notes each command in the call's
//     effect.Record, so a call with calls.Call.InCatalog is unchanged if it has proposed none.
//     The handlers of other calls note the result themselves.
//   - Removals and the like are refused. If the result that the caller wants is in place, the
//     refusal is marked as needless, and --if-needed turns it into a success.
//
// Neither kind is stored as a request for approval: see guardedCall.withoutChange.

// Repeats returns the interceptor that recognises repeated calls. It comes between Router and Gate.
func (s *Service) Repeats() connect.Interceptor {
	return connect.UnaryInterceptorFunc(func(next connect.UnaryFunc) connect.UnaryFunc {
		return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
			method := path.Base(req.Spec().Procedure)
			if calls.Named(method).InCatalog {
				effect.Note(ctx, false)
			}
			out, err := next(ctx, req)
			refused := errors.Is(err, redoubt.ErrNotFound) || errors.Is(err, redoubt.ErrExists) || errors.Is(err, redoubt.ErrState)
			if refused && s.resultInPlace(ctx, method, req.Any(), err) {
				err = effect.Needless(err)
			}
			return out, err
		}
	})
}

// withoutChange answers a call that needs no approval because it changes nothing. It returns nil
// and nil for any other call. The handler runs as a trial, so it cannot make a change that has
// become possible since it was called.
func (c *guardedCall) withoutChange(ctx context.Context) (connect.AnyResponse, error) {
	call := calls.Named(c.method)
	// For a caller on the network, the result would tell whether a guessed secret is right. It would
	// also reset the errors of the channel or the archive.
	peer, _ := admin.PeerFrom(ctx)
	comparesSecrets := c.method == "PutAlertChannel" || c.method == "SetArchive" || c.method == "ShareDisk" && c.request.(*adminv1.ShareDiskRequest).GetSecret() != ""
	if !call.InCatalog || comparesSecrets && !peer.Local {
		return nil, nil
	}
	out, err := c.next(effect.Trial(ctx))
	switch {
	case err == nil:
		return out, nil
	case c.resultInPlace(ctx, c.method, c.request, err):
		return nil, effect.Needless(&redoubt.Error{Op: call.Op, Object: subject(c.request), Err: fmt.Errorf("this would change nothing, so no request for approval was stored: %w", redoubt.ErrState),
			Hint: "check the command's arguments; in a script, add --if-needed"})
	}
	return nil, nil
}

// resultInPlace reports whether things are already as a refused call would have left them.
func (s *Service) resultInPlace(ctx context.Context, method string, request any, refusal error) bool {
	missing := errors.Is(refusal, redoubt.ErrNotFound)
	switch q := request.(type) {
	case *adminv1.DeletePolicyRequest, *adminv1.DeletePlanRequest, *adminv1.DeleteLinkRequest, *adminv1.DeleteAlertChannelRequest,
		*adminv1.DeleteTokenRequest, *adminv1.DropSpoolRequest:
		return missing // These name only one object.
	case *adminv1.DeleteGroupRequest:
		return missing && s.router.source != nil && !s.configuration.node.Groups.Has(registry.Spec{Name: q.GetGroup()})
	case *adminv1.CreateGroupRequest:
		return errors.Is(refusal, redoubt.ErrExists) && s.router.source != nil && len(q.GetDisks()) > 0 &&
			s.configuration.node.Groups.Has(registry.Spec{Name: q.GetGroup(), Disks: wantedDisks(q.GetDisks()), Labels: q.GetLabels(), Settings: q.GetSettings()})
	case *adminv1.RemoveDiskRequest:
		g := protectedHere(s.router.source, redoubt.GroupID(q.GetGroup()))
		return missing && g != nil && !slices.ContainsFunc(g.Disks(), func(d redoubt.Disk) bool { return d.Name == q.GetDisk() })
	case *adminv1.DropBranchRequest:
		list, err := s.ListBranches(ctx, &adminv1.ListBranchesRequest{Group: q.GetGroup()})
		return missing && err == nil && list.GetSourceError() == "" && !slices.ContainsFunc(list.GetBranches(), func(b *adminv1.Branch) bool { return b.GetId() == q.GetId() && b.GetKeptBy() != "history" })
	}
	t := s.router.target
	switch {
	case t == nil:
		return false
	case groupOf(request) != "":
		return t.groupResultInPlace(request, missing)
	}
	return s.siteResultInPlace(method, request, refusal)
}

// groupResultInPlace is resultInPlace for a call about one group of the catalog.
func (t *Target) groupResultInPlace(request any, missing bool) bool {
	c := t.Node.Catalog()
	g, exists := c.Group(redoubt.GroupID(groupOf(request)))
	if _, forgets := request.(*adminv1.ForgetGroupRequest); !exists {
		return forgets && missing
	}
	replicates := slices.Contains([]catalog.State{catalog.StateInitialSync, catalog.StateProtected, catalog.StateResyncRequired, catalog.StateResyncing}, g.State)
	switch q := request.(type) {
	case *adminv1.PauseGroupRequest:
		return g.State == catalog.StatePaused
	case *adminv1.ResumeGroupRequest:
		return !q.GetClients() && (replicates || g.State == catalog.StateReverseReplicating)
	case *adminv1.ProtectGroupRequest:
		return replicates
	case *adminv1.UnprotectGroupRequest:
		return g.State == catalog.StateUnprotected && !q.GetDeletePoints()
	case *adminv1.UnpinPointRequest, *adminv1.ForgetVCenterMatchRequest:
		return missing
	case *adminv1.UnlockRetentionRequest:
		_, locked := c.Lock(g.ID)
		return !locked
	case *adminv1.MapMachinesRequest:
		return missing && t.Dispatcher.Mapped(g.ID, q.GetSet(), q.GetUnset())
	}
	return false
}

// siteResultInPlace is resultInPlace for the other calls that a node answers.
func (s *Service) siteResultInPlace(method string, request any, refusal error) bool {
	t, missing := s.router.target, errors.Is(refusal, redoubt.ErrNotFound)
	node, known := t.Node.Catalog().Node(redoubt.NodeID(subject(request)))
	switch q := request.(type) {
	case *adminv1.AddNodeRequest:
		return known && (node.State == catalog.NodeJoining || node.State == catalog.NodeActive)
	case *adminv1.DrainNodeRequest:
		return known && q.GetCancel() && node.State == catalog.NodeActive
	case *adminv1.RemoveNodeRequest:
		return !known
	case *adminv1.ReplaceNodeRequest:
		successor, ok := t.Node.Catalog().Node(redoubt.NodeID(q.GetWith()))
		return known && node.State == catalog.NodeRemoved && ok && successor.State == catalog.NodeActive
	case *adminv1.HostRequest:
		return method == "RemoveHost" && missing
	case *adminv1.RenameHostRequest:
		h, err := t.Registrar.Find(q.GetName())
		return err == nil && h.Alias == q.GetTo()
	case *adminv1.MapMachinesRequest:
		return missing && t.Dispatcher.Mapped("", q.GetSet(), q.GetUnset())
	case *adminv1.CancelRequestRequest:
		r, _ := s.requestStore.Get(q.GetId())
		return r != nil && r.State == requests.Cancelled
	case *adminv1.RemoveArchiveRequest:
		return t.Archiver.Absent()
	case *adminv1.DisconnectVCenterRequest:
		settings, err := t.Guests.Settings()
		return settings == nil && err == nil
	}
	return false
}

// ensure proposes a command, unless the catalog already has its result. Router has brought the
// catalog up to date.
func (t *Target) ensure(ctx context.Context, cmd catalog.Command) error {
	if hasResult(t.Node.Catalog(), cmd) {
		return nil
	}
	_, err := t.Node.Propose(ctx, cmd)
	return err
}

// hasResult reports whether a command would succeed without changing the catalog.
func hasResult(c *catalog.Catalog, command catalog.Command) bool {
	switch cmd := command.(type) {
	case catalog.SetPolicy:
		now := c.Retention(cmd.Group)
		return now.Set && now.Policy.Equal(cmd.Policy)
	case catalog.SetPin:
		g, _ := c.Group(cmd.Group)
		return slices.ContainsFunc(c.Retention(cmd.Group).Pins, func(p timeline.Pin) bool {
			return p.Name == cmd.Pin.Name && p.Kind == cmd.Pin.Kind && p.Until == cmd.Pin.Until && p.Position == g.Written(cmd.Pin.Position)
		})
	case catalog.SetLock:
		now, locked := c.Lock(cmd.Group)
		next, err := c.PreviewLock(cmd)
		return locked && err == nil && next.Period == now.Period && next.Policy() == now.Policy()
	case catalog.SetLockSettings:
		return c.LockSettings() == cmd.Settings
	case catalog.PutRecoveryPlan:
		p, ok := c.RecoveryPlan(cmd.Name)
		return ok && bytes.Equal(p.Text, cmd.Text) && (cmd.Replaces == 0 || cmd.Replaces == p.Version)
	}
	return false
}
