package service

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/safeguard/requests"
	"github.com/redoubt-dr/redoubt/internal/site/calls"
	"github.com/redoubt-dr/redoubt/timeline"
)

var opSetSafeguards = calls.Named("SetSafeguards").Op

func safeguardsMessage(s requests.Settings) *adminv1.GetSafeguardsResponse {
	return &adminv1.GetSafeguardsResponse{Delay: durationpb.New(s.Delay), Approvers: s.Approvers}
}

// awaitSafeguards returns once this node's catalog has the current safeguards. The initial ones of a new
// site would overwrite an earlier change.
func (s *heldRequests) awaitSafeguards(ctx context.Context) error {
	if err := s.site.Node.Barrier(ctx); err != nil || s.site.NewSite == nil {
		return err
	}
	select {
	case <-s.site.NewSite:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// GetSafeguards returns the delay of deletions and the approvers.
func (s *heldRequests) GetSafeguards(ctx context.Context, _ *adminv1.GetSafeguardsRequest) (*adminv1.GetSafeguardsResponse, error) {
	if err := s.awaitSafeguards(ctx); err != nil {
		return nil, err
	}
	now, err := requests.GetSettings(s.site.Node.Catalog())
	return safeguardsMessage(now), err
}

// SetSafeguards changes them. A change that has to wait gets here only after it has.
func (s *heldRequests) SetSafeguards(ctx context.Context, q *adminv1.SetSafeguardsRequest) (*adminv1.SetSafeguardsResponse, error) {
	if err := s.awaitSafeguards(ctx); err != nil {
		return nil, err
	}
	var before, after requests.Settings
	err := s.site.Node.Amend(ctx, func(c *catalog.Catalog) (_ []catalog.Document, err error) {
		if before, err = requests.GetSettings(c); err != nil {
			return nil, err
		}
		if after, err = s.wantedSafeguards(before, q); err != nil {
			return nil, err
		}
		var docs []catalog.Document
		switch {
		case len(after.Approvers) == 0, len(q.GetApprovers()) > 0 && askedByRoot(ctx):
			docs, err = requests.PutProbation(c, 0)
		case len(before.Approvers) == 0:
			docs, err = requests.PutProbation(c, min(before.Delay, after.Delay))
		}
		if err != nil || describeChange(before, after) == "" {
			return docs, err
		}
		settings, err := requests.PutSettings(c, after)
		return append(docs, settings...), err
	})
	if err == nil && len(before.Approvers) == 0 && len(after.Approvers) > 0 {
		err = s.endPrivilegedTokens(ctx)
	}
	return &adminv1.SetSafeguardsResponse{Safeguards: safeguardsMessage(after)}, err
}

// askedByRoot reports whether a call, or the request that it carries out, was made at a node's admin socket.
func askedByRoot(ctx context.Context) bool { return strings.HasPrefix(caller(ctx), "uid ") }

// endPrivilegedTokens deletes the unused tokens that would have needed approval.
func (s *heldRequests) endPrivilegedTokens(ctx context.Context) error {
	tokens, err := s.site.Registrar.Tokens(ctx)
	for _, g := range tokens {
		if privileged(g.Role) && g.Used < g.Uses {
			err = errors.Join(err, s.site.Registrar.DeleteToken(ctx, g.ID()))
		}
	}
	return err
}

func badSafeguards(is error, hint, format string, v ...any) error {
	return &redoubt.Error{Op: opSetSafeguards, Err: fmt.Errorf("%s: %w", fmt.Sprintf(format, v...), is), Hint: hint}
}

// wantedSafeguards returns the settings that q makes of now.
func (s *heldRequests) wantedSafeguards(now requests.Settings, q *adminv1.SetSafeguardsRequest) (want requests.Settings, err error) {
	want = now
	if q.GetDelay() != nil {
		want.Delay = q.GetDelay().AsDuration()
	}
	switch {
	case want.Delay < 0 || want.Delay > requests.MaxDelay:
		return want, badSafeguards(redoubt.ErrInvalid, "to keep recovery points for longer, lock their retention", "the delay must be between 0s and %s", timeline.FormatSpan(requests.MaxDelay))
	case q.GetNoApprovers() && len(q.GetApprovers()) > 0, q.GetApproversLost() && (!q.GetNoApprovers() || q.GetDelay() != nil):
		return want, badSafeguards(redoubt.ErrInvalid, "make one change at a time", "these changes cannot be combined")
	case q.GetNoApprovers():
		want.Approvers = nil
	case len(q.GetApprovers()) > 0:
		want.Approvers, err = s.checkApprovers(q.GetApprovers(), now.Approvers)
	}
	return want, err
}

// checkApprovers returns the names as a sorted list of ROLE/NAME, if they are different people as
// far as the site can tell. An identity whose token another person created does not count, because
// that person could have used the token. The names in known have been checked before.
func (s *heldRequests) checkApprovers(names, known []string) (approvers []string, _ error) {
	if len(names) < 2 || len(names) > requests.MaxApprovers {
		return nil, badSafeguards(redoubt.ErrInvalid, "name at least two people; with three, approval still works while one is away", "a site needs 2 to %d approvers", requests.MaxApprovers)
	}
	rules, err := requests.GetRules(s.site.Node.Catalog())
	if err != nil {
		return nil, err
	}
	seen := map[string]bool{}
	for _, name := range names {
		p := pki.Identity{Role: pki.RoleOperator, Name: pki.FoldName(name)}
		if role, rest, ok := strings.Cut(p.Name, "/"); ok {
			p = pki.Identity{Role: pki.Role(role), Name: rest}
		}
		enrolAgain := fmt.Sprintf("as root on a node, give that person a token of their own: redoubt token create --role %s --name %s", p.Role, p.Name)
		inviter, err := s.site.Registrar.InvitingPerson(p)
		switch {
		case err != nil:
			return nil, err
		case p.Role != pki.RoleOperator && p.Role != pki.RoleKeeper, pki.CheckPersonName(p.Name) != nil:
			return nil, badSafeguards(redoubt.ErrInvalid, "write NAME for an operator, or keeper/NAME", "%.120q is not the name of an operator or a keeper", name)
		case seen[strings.ToLower(p.Name)]:
			return nil, badSafeguards(redoubt.ErrInvalid, "name each person once", "the name %s is on the list twice", p.Name)
		case rules.Revoked(p.String()):
			return nil, badSafeguards(redoubt.ErrState, enrolAgain, "%s is revoked", p)
		case inviter != "" && !slices.Contains(known, p.String()):
			return nil, badSafeguards(redoubt.ErrState, enrolAgain, "%s joined with a token that %s created, so it may not be a separate person", p, inviter)
		}
		seen[strings.ToLower(p.Name)], approvers = true, append(approvers, p.String())
	}
	slices.Sort(approvers)
	return approvers, nil
}

func guardSetSafeguards(ctx context.Context, c *guardedCall) (connect.AnyResponse, error) {
	const key = "safeguards"
	q, now := c.request.(*adminv1.SetSafeguardsRequest), c.rules.Settings
	want, err := c.wantedSafeguards(now, q)
	if err != nil {
		return nil, err
	}
	r := requests.Request{Key: key, Urgent: true, Summary: describeChange(now, want), Subject: map[string]string{"version": fmt.Sprint(requests.SettingsVersion(c.catalog()))}}
	if want.Delay < now.Delay && c.site.hasPoints() {
		r.Delay = now.Delay
	}
	switch peer, _ := admin.PeerFrom(ctx); {
	case r.Summary == "": // A script that keeps setting the delay must not cancel a change of the approvers.
		return c.supersedeIf(ctx, func(old *requests.Request) bool { return old.Key == key && namesSameSetting(q, old) })
	case q.GetApproversLost() && !peer.Local:
		return nil, badSafeguards(redoubt.ErrDenied, "run the command as root on a node of the secondary site", "approval cannot be skipped over the network")
	case q.GetApproversLost():
		r.Summary += ", without approval"
		r.Delay, r.SkipsApproval = max(now.Delay, requests.DefaultDelay), true
	case len(now.Approvers) == 0 && len(want.Approvers) > 0: // Two of them must show that they exist.
		r.NeedsApproval, r.Approvers = true, want.Approvers
	case len(now.Approvers) == 0 && r.Delay == 0:
		return c.supersede(ctx, key)
	}
	earlier, err := c.requestStore.All()
	if err != nil {
		return nil, err
	}
	stored, err := c.submit(ctx, c.method, q, r)
	if err != nil {
		return nil, err
	}
	out := &adminv1.SetSafeguardsResponse{Safeguards: safeguardsMessage(now)}
	for _, old := range earlier { // Only one change of the safeguards can be pending.
		if old.State == requests.Pending && old.Key == key && old.ID != stored.ID {
			out.Warnings = append(out.Warnings, cancelledWarning(old))
		}
	}
	for _, name := range want.Approvers {
		if _, err := c.site.Registrar.Find(name); errors.Is(err, redoubt.ErrNotFound) && !slices.Contains(now.Approvers, name) {
			out.Warnings = append(out.Warnings, name+" has not joined this site; check the name and the role, unless that person signs in to the console or has a certificate that was issued by hand")
		}
	}
	return c.announce(connect.NewResponse(out), stored), nil
}

// namesSameSetting reports whether q and a pending change of the safeguards both name the delay,
// or both name the approvers.
func namesSameSetting(q *adminv1.SetSafeguardsRequest, pending *requests.Request) bool {
	old := &adminv1.SetSafeguardsRequest{}
	if proto.Unmarshal(pending.Body, old) != nil {
		return true
	}
	namesApprovers := func(q *adminv1.SetSafeguardsRequest) bool { return q.GetNoApprovers() || len(q.GetApprovers()) > 0 }
	bothNameDelay := q.GetDelay() != nil && old.GetDelay() != nil
	return bothNameDelay || namesApprovers(q) && namesApprovers(old)
}

// describeChange returns "" if there is none.
func describeChange(from, to requests.Settings) string {
	var parts []string
	if from.Delay != to.Delay {
		parts = append(parts, fmt.Sprintf("change the delay of deletions from %s to %s", timeline.FormatSpan(from.Delay), timeline.FormatSpan(to.Delay)))
	}
	switch {
	case slices.Equal(from.Approvers, to.Approvers):
	case len(to.Approvers) == 0:
		parts = append(parts, "stop requiring a second person")
	default:
		parts = append(parts, "make "+strings.Join(to.Approvers, ", ")+" the approvers")
	}
	return strings.Join(parts, " and ")
}

func safeguardsChanged(s *Service, r *requests.Request) string {
	if fmt.Sprint(requests.SettingsVersion(s.router.target.Node.Catalog())) != r.Subject["version"] {
		return "the safeguards were changed meanwhile"
	}
	return ""
}
