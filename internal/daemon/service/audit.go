package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/monitor/events"
	"github.com/redoubt-dr/redoubt/internal/site/calls"
)

// syncWait bounds how long an answer waits for its event to become durable.
const syncWait = 250 * time.Millisecond

// auditor records every call that the schema does not mark as free of side effects, which includes
// those that read disk content. A forwarded call is recorded only by the daemon that got it first.
type auditor struct{ s *Service }

// Auditor returns the interceptor that records calls in the event log. It comes before Router.
func (s *Service) Auditor() connect.Interceptor { return auditor{s} }

// AuditRefusals returns may, and records the calls that it refuses. They reach no interceptor.
func (s *Service) AuditRefusals(may admin.AuthoriseFunc) admin.AuthoriseFunc {
	return func(p admin.Peer, procedure string, readOnly bool) error {
		err := may(p, procedure, readOnly)
		if errors.Is(err, redoubt.ErrDenied) {
			s.eventLog.node.Events.Record(events.Event{Kind: events.KindAction, Person: p.String(), Action: path.Base(procedure), Object: events.Site,
				Outcome: events.Denied, Text: err.Error()})
		}
		return err
	}
}

func audited(ctx context.Context, spec connect.Spec) bool {
	return spec.IdempotencyLevel != connect.IdempotencyNoSideEffects && !fromAnotherNode(ctx)
}

// changesNothing reports whether a successful request only asked a question, or was a middle part of a seed.
func changesNothing(request any) bool {
	switch r := request.(type) {
	case interface{ GetDryRun() bool }:
		return r.GetDryRun()
	case *adminv1.ScrubRequest:
		return !r.GetNow()
	case *adminv1.ImportSeedRequest:
		return !r.GetLast() && (r.GetFirst() > 0 || len(r.GetDeltas()) == 0)
	}
	return false
}

// isProgress reports whether a response only says what the node is busy with.
func isProgress(response any) bool {
	switch r := response.(type) {
	case interface{ GetProgress() string }:
		return r.GetProgress() != ""
	case *adminv1.ListFilesResponse:
		return r.GetWaiting() != ""
	}
	return false
}

// isPassedCheck reports whether a response is that of a CheckSetting that found no wrong secret.
func isPassedCheck(response any) bool {
	r, ok := response.(*adminv1.CheckSettingResponse)
	return ok && !r.GetSecretsDiffer()
}

var errPanic = errors.New("internal error in the request handler")

// An auditedPart is a request that gets an event. Without a method, it is the call's own request.
type auditedPart struct {
	method  string
	message proto.Message
}

// auditedParts splits a change of several policies, so that the log has the history of each.
func auditedParts(request proto.Message) (parts []auditedPart) {
	edits, _ := request.(*adminv1.EditPoliciesRequest)
	for _, e := range edits.GetEdits() {
		for _, message := range []proto.Message{e.GetPut(), e.GetDelete(), e.GetLabel()} {
			if message.ProtoReflect().IsValid() {
				parts = append(parts, auditedPart{calls.MethodOf(message), message})
			}
		}
	}
	if len(parts) == 0 {
		return []auditedPart{{message: request}}
	}
	return parts
}

// WrapUnary records a call when it ends.
func (a auditor) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (resp connect.AnyResponse, err error) {
		if !audited(ctx, req.Spec()) {
			return next(ctx, req)
		}
		parts := auditedParts(req.Any().(proto.Message))
		list := make([]events.Event, len(parts))
		for i, request := range parts {
			list[i] = action(ctx, cmp.Or(request.method, path.Base(req.Spec().Procedure)), request.message)
			if old, ok := a.s.setting(ctx, request.message); ok {
				list[i].Old = old
			}
		}
		err = errPanic
		defer func() {
			if err == nil && (changesNothing(req.Any()) || isProgress(resp.Any()) || isPassedCheck(resp.Any())) {
				return
			}
			for i, e := range list {
				request := parts[i].message
				if err == nil {
					e.Text = resultOf(resp.Any())
					if now, ok := a.s.setting(context.WithoutCancel(ctx), request); ok {
						e.New = now
					}
				}
				a.record(ctx, e, request, err)
			}
		}()
		return next(ctx, req)
	}
}

// WrapStreamingHandler records a download before its first content, so that a crash cannot hide it.
func (a auditor) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return func(ctx context.Context, conn connect.StreamingHandlerConn) error {
		if !audited(ctx, conn.Spec()) {
			return next(ctx, conn)
		}
		stream, done := &auditedStream{StreamingHandlerConn: conn}, false
		stream.record = func(response any, err error) {
			if !done {
				done = true
				e := action(ctx, path.Base(conn.Spec().Procedure), stream.request)
				e.Text = resultOf(response)
				a.record(ctx, e, stream.request, err)
			}
		}
		err := next(ctx, stream)
		stream.record(nil, err)
		return err
	}
}

// WrapStreamingClient does nothing: this is for handlers.
func (a auditor) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

type auditedStream struct {
	connect.StreamingHandlerConn
	request any
	record  func(response any, err error)
}

func (s *auditedStream) Receive(request any) error {
	if s.request == nil { // A second call only checks that there is no further message.
		s.request = request
	}
	return s.StreamingHandlerConn.Receive(request)
}

func (s *auditedStream) Send(response any) error {
	if !isProgress(response) {
		s.record(response, nil)
	}
	return s.StreamingHandlerConn.Send(response)
}

func (a auditor) record(ctx context.Context, e events.Event, request any, err error) {
	if e.Outcome = events.OK; err != nil {
		e.Outcome, e.Codes, e.Text = events.Failed, []string{string(admin.ReasonOf(err))}, err.Error()
		if errors.Is(err, redoubt.ErrDenied) {
			e.Outcome = events.Denied
		}
	}
	if m, ok := request.(proto.Message); ok && err != nil {
		if _, secret := describe(m.ProtoReflect()); secret {
			e.Text = "the error is not recorded, because it could quote a secret of the request"
		}
	}
	recorder := a.s.eventLog.node.Events
	recorder.Record(e)
	if !calls.Named(e.Action).Urgent {
		ctx, cancel := context.WithTimeout(ctx, syncWait)
		defer cancel()
		recorder.Sync(ctx)
	}
}

func action(ctx context.Context, method string, request any) events.Event {
	e := events.Event{Time: time.Now(), Kind: events.KindAction, Person: caller(ctx), Action: method, Object: objectOf(method, request)}
	if m, ok := request.(proto.Message); ok {
		e.New, _ = describe(m.ProtoReflect())
	}
	return e
}

func objectOf(method string, request any) string {
	if r, ok := request.(interface{ GetGroup() string }); ok && r.GetGroup() != "" {
		return "group/" + r.GetGroup()
	}
	kind, name := calls.Named(method).Object, cmp.Or(subject(request), documentName(request))
	if kind == "" || name == "" {
		return events.Site
	}
	if kind == "plan" {
		name, _, _ = strings.Cut(name, "/") // A run is PLAN/NUMBER.
	}
	return kind + "/" + name
}

// resultOf names the recovery point that a call used, because its request may only say "latest".
func resultOf(response any) string {
	if r, ok := response.(interface{ GetHeld() *adminv1.HeldRequest }); ok && r.GetHeld() != nil {
		return events.HeldPrefix + r.GetHeld().GetId()
	}
	var at *adminv1.Position
	switch r := response.(type) {
	case *adminv1.ReadPointResponse:
		at = r.GetHeader().GetPosition()
	case *adminv1.ReadTreeResponse:
		return resultOf(r.GetHeader())
	case *adminv1.ListFileVersionsResponse:
		if all := r.GetVersions(); len(all) > 0 {
			return "recovery points " + all[0].GetFirstPoint() + " to " + all[len(all)-1].GetPoint()
		}
	case interface{ GetExport() *adminv1.Export }:
		at = r.GetExport().GetPosition()
	case interface{ GetPin() *adminv1.Pin }:
		at = r.GetPin().GetPosition()
	case interface{ GetPosition() *adminv1.Position }:
		at = r.GetPosition()
	case interface{ GetPoint() string }:
		return "recovery point " + r.GetPoint()
	case *adminv1.CheckSettingResponse:
		return "the secret is not the stored one"
	case *adminv1.CreateTokenResponse:
		return "token " + r.GetId()
	}
	if at == nil {
		return ""
	}
	return fmt.Sprint("recovery point ", admin.ToPosition(at))
}
