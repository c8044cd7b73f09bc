package service

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"path"
	"reflect"
	"strings"
	"sync"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	"github.com/redoubt-dr/redoubt/cluster/catalog"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/base/pki"
	"github.com/redoubt-dr/redoubt/internal/safeguard/requests"
	"github.com/redoubt-dr/redoubt/internal/site/calls"
)

// Gate returns the interceptor that holds calls back as the table in package calls says. It comes
// after Router, which has made sure that this node's catalog is up to date. A call that claims to
// be forwarded is treated like any other.
func (s *Service) Gate() connect.Interceptor {
	return connect.UnaryInterceptorFunc(func(next connect.UnaryFunc) connect.UnaryFunc {
		return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
			method := path.Base(req.Spec().Procedure)
			call := calls.Named(method)
			if !call.Safeguard.MayWait() || s.router.target == nil || changesNothing(req.Any()) {
				return next(ctx, req)
			}
			c := &guardedCall{Service: s, site: s.router.target, method: method, request: req.Any().(proto.Message),
				next: func(ctx context.Context) (connect.AnyResponse, error) { return next(ctx, req) }}
			var err error
			if c.rules, err = requests.GetRules(c.catalog()); err != nil {
				if revokes := method == "RevokeHost" || method == "SignOutOfConsole"; revokes && atNodeOnly(ctx, "") == nil {
					return next(ctx, req) // No rule keeps root from stopping stolen credentials.
				}
				return nil, err
			}
			if guard := safeguards[method].guard; guard != nil {
				return guard(ctx, c)
			}
			return c.approved(ctx, requests.Request{Summary: strings.Replace(call.Summary, "%s", subject(c.request), 1)})
		}
	})
}

// A guardedCall is a call that may have to wait.
type guardedCall struct {
	*Service
	site    *Target
	rules   requests.Rules
	method  string
	request proto.Message
	next    func(context.Context) (connect.AnyResponse, error) // carries the call out

	// storable is set by a guard that has sealed the call's secrets, or has checked that it has none.
	storable bool
}

func (c *guardedCall) catalog() *catalog.Catalog { return c.site.Node.Catalog() }

// person returns ROLE/NAME if the caller has proved to be a person, and otherwise "". It ignores
// whom a forwarding node names.
func person(ctx context.Context) string {
	if p, _ := admin.PeerFrom(ctx); p.Role == pki.RoleOperator || p.Role == pki.RoleKeeper {
		return p.String()
	}
	return ""
}

// author names the caller in a request.
func (s *heldRequests) author(ctx context.Context) string {
	p, _ := admin.PeerFrom(ctx)
	if p.Local {
		return p.String() + " at " + string(s.site.Node.ID())
	}
	return p.String()
}

// submit stores r as a request to call method with message.
func (c *guardedCall) submit(ctx context.Context, method string, message proto.Message, r requests.Request) (stored *requests.Request, err error) {
	if r.Body, err = (proto.MarshalOptions{Deterministic: true}).Marshal(message); err != nil {
		return nil, err
	}
	if g, ok := c.catalog().Group(redoubt.GroupID(groupOf(message))); ok {
		r.Groups = map[string]string{string(g.ID): g.UUID}
	}
	details, secret := describe(message.ProtoReflect())
	r.Method, r.Object, r.Details, r.By = method, objectOf(method, message), details, c.author(ctx)
	r.Repeat = r.Repeat || secret && !c.storable // Secrets are not stored in clear.
	r.NeedsApproval = r.NeedsApproval || len(c.rules.Approvers) > 0
	r.Digest = digestOf(&r)
	if r.Sealed != nil {
		r.Body = publicBody(message)
	}
	effect.Note(ctx, false) // Submit proposes nothing if the same request is pending.
	if who := person(ctx); who != "" {
		r.Agreed = []string{who}
	}
	err = withQuorum(ctx, c.site.Node, "store the request", "", func(ctx context.Context) (err error) {
		stored, err = c.requestStore.Submit(ctx, r)
		return err
	})
	return stored, err
}

func digestOf(r *requests.Request) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q", r.Method, r.Body, r.Groups, r.Subject))
	return hex.EncodeToString(sum[:])
}

func groupOf(request any) string {
	if r, ok := request.(interface{ GetGroup() string }); ok {
		return r.GetGroup()
	}
	return ""
}

// postpone stores a deletion, and reports success with a response that names the request.
func (c *guardedCall) postpone(ctx context.Context, method string, message proto.Message, r requests.Request, out connect.AnyResponse) (connect.AnyResponse, error) {
	r.Delay = c.rules.Delay
	stored, err := c.submit(ctx, method, message, r)
	if err != nil {
		return nil, err
	}
	return c.announce(out, stored), nil
}

// announce sets the fields "held" and "warnings" of a response. Released clients print the warning.
func (c *guardedCall) announce(out connect.AnyResponse, r *requests.Request) connect.AnyResponse {
	m := out.Any().(proto.Message).ProtoReflect()
	text, hint := c.describeRequest(c.rules, r)
	if f := m.Descriptor().Fields().ByName("held"); f != nil {
		m.Set(f, protoreflect.ValueOfMessage(c.heldRequest(c.rules, r).ProtoReflect()))
	}
	addWarning(out, text+"; "+hint)
	return out
}

// addWarning appends to the field "warnings" of a response, if it has one.
func addWarning(out connect.AnyResponse, text string) {
	m := out.Any().(proto.Message).ProtoReflect()
	if f := m.Descriptor().Fields().ByName("warnings"); f != nil {
		m.Mutable(f).List().Append(protoreflect.ValueOfString(text))
	}
}

// supersede carries the call out, and cancels the requests with the key, which would undo it later.
func (c *guardedCall) supersede(ctx context.Context, key string) (connect.AnyResponse, error) {
	return c.supersedeIf(ctx, func(r *requests.Request) bool { return r.Key == key })
}

// supersedeIf carries the call out, cancels the requests that match, and tells the caller of them.
func (c *guardedCall) supersedeIf(ctx context.Context, match func(*requests.Request) bool) (connect.AnyResponse, error) {
	out, err := c.next(ctx)
	if err != nil {
		return nil, err
	}
	cancelled, err := c.requestStore.CancelAll(ctx, match, c.author(ctx), "a later command changed the same setting")
	for _, r := range cancelled {
		addWarning(out, cancelledWarning(r))
	}
	return out, err
}

func cancelledWarning(r *requests.Request) string {
	return fmt.Sprintf("this cancelled request %s of %s to %s", r.ID, r.By, r.Summary)
}

// approved carries the call out if the site has no approvers, or if they have approved this very
// call. Otherwise it stores a request, and returns an error.
func (c *guardedCall) approved(ctx context.Context, r requests.Request) (out connect.AnyResponse, err error) {
	if len(c.rules.Approvers) == 0 {
		return c.next(ctx)
	}
	if out, err := c.withoutChange(ctx); out != nil || err != nil {
		return out, err
	}
	stored, err := c.submit(ctx, c.method, c.request, r)
	if err != nil {
		return nil, err
	}
	if stored.Repeat && c.requestStore.Ready(c.rules, stored) {
		err = c.requestStore.Use(ctx, stored.ID, func(ctx context.Context) (err error) {
			out, err = c.next(ctx)
			return err
		})
		return out, err
	}
	text, hint := c.describeRequest(c.rules, stored)
	switch missing, from := c.rules.Missing(stored); {
	case missing == 0 || missing > len(from):
	case stored.Repeat:
		hint = "after the approval, run the same command again; an approver can " + hint
	default:
		hint = "after the approval, the request runs by itself; an approver can " + hint
	}
	return nil, &redoubt.Error{Op: cmp.Or(calls.Named(c.method).Op, c.method), Object: subject(c.request), Hint: hint,
		Err: &admin.WaitingError{Request: stored.ID, Err: fmt.Errorf("%s: %w", text, redoubt.ErrState)}}
}

// RunRequests carries out the requests that have waited, until ctx is done. It is for nodes.
func (s *Service) RunRequests(ctx context.Context) {
	var both sync.WaitGroup
	both.Go(func() { s.watchDefaultRetention(ctx) })
	s.requestStore.Run(ctx, executor{s}, s.status.node.Logger)
	both.Wait()
}

// executor implements requests.Executor with the table in safeguards.go.
type executor struct{ s *Service }

func (x executor) Obsolete(r *requests.Request) string {
	if obsolete := safeguards[r.Method].obsolete; obsolete != nil {
		return obsolete(x.s, r)
	}
	_, why := x.s.sameGroup(r)
	return why
}

// sameGroup returns the group of a request that has at most one, or says that it is gone.
func (s *heldRequests) sameGroup(r *requests.Request) (g catalog.Group, why string) {
	for name, uuid := range r.Groups {
		if g, _ = s.site.Node.Catalog().Group(redoubt.GroupID(name)); g.UUID != uuid {
			return g, "the group no longer exists"
		}
	}
	return g, ""
}

func (x executor) Blocked(r *requests.Request) bool {
	row, hasCode := safeguards[r.Method]
	known := hasCode || calls.Named(r.Method).Safeguard != 0 // A newer node may have stored it.
	return !known || row.blocked != nil && row.blocked(x.s, r)
}

func (x executor) Undo(ctx context.Context, r *requests.Request) {
	if note := x.s.afterCancel(ctx, r); note != "" {
		x.s.status.node.Logger.Warn("cancelled a request because its author was revoked", "request", r.ID, "note", note)
	}
}

func (x executor) Execute(ctx context.Context, r *requests.Request) error {
	ctx = admin.Accepting(admin.OnBehalfOf(ctx, r.By), admin.AcceptAll) // The call passed Consent before it was stored.
	if execute := safeguards[r.Method].execute; execute != nil {
		return execute(x.s, ctx, r)
	}
	handler := reflect.ValueOf(x.s).MethodByName(r.Method)
	request := reflect.New(handler.Type().In(1).Elem())
	if err := proto.Unmarshal(r.Body, request.Interface().(proto.Message)); err != nil {
		return err
	}
	if out, err := x.s.router.elsewhere(ctx, r.Method, request.Interface()); out != nil || err != nil {
		return err
	}
	err, _ := handler.Call([]reflect.Value{reflect.ValueOf(ctx), request})[1].Interface().(error)
	return err
}
