package service

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"path"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
	"github.com/redoubt-dr/redoubt/internal/safeguard/requests"
	"github.com/redoubt-dr/redoubt/internal/site/calls"
)

// This is the one place that works out what a call would destroy.
//
// Each method that the table in package calls marks as Assessed has a rule. The rule runs at the
// daemon that answers the call, changes nothing, and returns typed consequences. It is used twice:
//
//   - PreviewCall returns the result, for dry runs, the terminal's question and the console's dialogs.
//   - The call itself runs the rule again, and is refused unless it accepts each consequence that
//     needs it. A person accepts the IDs that were shown, so what has changed since is refused.
//
// The calls that a node makes for a plan or a rollback pass the same check, in ask. A job that acts
// long after its call checks once more, with admin.RequireAccepted.

// A rule returns the consequences of a request. It returns none for a request that the handler
// will refuse, so that the caller sees that refusal.
type rule func(s *Service, ctx context.Context, request any) ([]*adminv1.Consequence, error)

// rules has the rule of each assessed method. The files consequences_*.go fill it.
var rules = map[string]rule{}

// addRule declares the rule of a method.
func addRule[Q any](method string, of func(*Service, context.Context, *Q) ([]*adminv1.Consequence, error)) {
	rules[method] = func(s *Service, ctx context.Context, request any) ([]*adminv1.Consequence, error) {
		return of(s, ctx, request.(*Q))
	}
}

// loss returns a consequence that needs acceptance. subject identifies what is lost, and must stay
// the same while that does. text is a clause in lower case, without a full stop.
func loss(kind, subject, text, hint string) *adminv1.Consequence {
	sum := sha256.Sum256([]byte(subject))
	return &adminv1.Consequence{Id: fmt.Sprintf("%s-%x", kind, sum[:8]), Kind: kind, Text: text, Hint: hint, NeedsAcceptance: true}
}

// notice returns a consequence that destroys nothing.
func notice(text string) *adminv1.Consequence {
	c := loss(admin.KindNotice, text, text, "")
	c.NeedsAcceptance = false
	return c
}

// forced marks consequences that the request has accepted with a flag of its own.
func forced(list []*adminv1.Consequence) []*adminv1.Consequence {
	for _, c := range list {
		c.NeedsAcceptance = false
	}
	return list
}

// undoable marks the consequences of a call that waits for the site's delay, if there is one.
func (s *Service) undoable(list []*adminv1.Consequence) []*adminv1.Consequence {
	if s.router.target == nil {
		return list
	}
	site, err := requests.GetRules(s.router.target.Node.Catalog())
	if err != nil || site.Delay == 0 { // Gate reports the error.
		return list
	}
	for _, c := range list {
		c.NeedsAcceptance, c.UndoWithin = false, durationpb.New(site.Delay)
	}
	return list
}

// consequencesOf runs the rule of a call that this daemon answers.
func (s *Service) consequencesOf(ctx context.Context, method string, request any) ([]*adminv1.Consequence, error) {
	if rules[method] == nil || changesNothing(request) {
		return nil, nil
	}
	return rules[method](s, ctx, request)
}

// requireConsent refuses a call that has not accepted its consequences.
func (s *Service) requireConsent(ctx context.Context, method string, request any) error {
	list, err := s.consequencesOf(ctx, method, request)
	if err != nil {
		return err
	}
	return admin.RequireAccepted(ctx, cmp.Or(calls.Named(method).For(request).Op, "change group"), subject(request), list)
}

// Consent returns the interceptor that refuses calls which have not accepted what they would
// destroy. It comes before Gate, so that no request is stored for such a call.
func (s *Service) Consent() connect.Interceptor {
	return connect.UnaryInterceptorFunc(func(next connect.UnaryFunc) connect.UnaryFunc {
		return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
			if err := s.requireConsent(ctx, path.Base(req.Spec().Procedure), req.Any()); err != nil {
				return nil, err
			}
			return next(ctx, req)
		}
	})
}

// PreviewCall returns the consequences of a call, from the daemon that would answer it.
func (s *Service) PreviewCall(ctx context.Context, r *adminv1.PreviewCallRequest) (*adminv1.PreviewCallResponse, error) {
	request, ok := calls.NewRequest(r.GetMethod())
	if !ok {
		return nil, &redoubt.Error{Op: "preview method", Object: r.GetMethod(), Err: fmt.Errorf("there is no such method: %w", redoubt.ErrInvalid)}
	}
	if err := protojson.Unmarshal([]byte(r.GetRequest()), request); err != nil { // Its text could quote a secret.
		return nil, &redoubt.Error{Op: "preview method", Object: r.GetMethod(), Err: fmt.Errorf("the request is not the JSON of this method's request: %w", redoubt.ErrInvalid)}
	}
	call := calls.Named(r.GetMethod()).For(request)
	peer, _ := admin.PeerFrom(ctx)
	if err := admin.Authorise(peer, "/"+adminv1connect.AdminServiceName+"/"+r.GetMethod(), call.ReadOnly); err != nil {
		return nil, err
	}
	if err := s.router.accept(ctx, call, request); err != nil || call.Loss != calls.Assessed {
		return &adminv1.PreviewCallResponse{}, err
	}
	c, err := s.router.destination(ctx, call.Forward.To, request)
	if err != nil {
		return nil, err
	}
	if c != nil {
		return callOnce(ctx, c, 0, client.PreviewCall, admin.PreviewOf(request)) // The router has replaced a host's alias.
	}
	list, err := s.consequencesOf(ctx, r.GetMethod(), request)
	return &adminv1.PreviewCallResponse{Consequences: list}, err
}
