package admin

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/site/calls"
)

// The kinds of a Consequence.
const (
	KindClients      = "clients"      // clients would be cut off
	KindWrites       = "writes"       // writes that exist nowhere else would be lost
	KindIrreversible = "irreversible" // a step cannot be undone
	KindNotice       = "notice"       // nothing is destroyed, but a person should see it first
)

// AcceptAll accepts every consequence, as --yes does.
const AcceptAll = "all"

// acceptHeader lists what a request accepts, separated by commas.
const acceptHeader = "Redoubt-Accept"

type acceptKey struct{}

// Accepting returns a context whose calls also accept the given consequences. Each is the ID of a
// consequence, a kind, or AcceptAll. A daemon passes them on with the calls that it forwards.
func Accepting(ctx context.Context, accepted ...string) context.Context {
	if len(accepted) == 0 {
		return ctx
	}
	return context.WithValue(ctx, acceptKey{}, slices.Concat(Accepted(ctx), accepted))
}

// Accepted returns what the calls of ctx accept. The caller must not change the result.
func Accepted(ctx context.Context) []string {
	accepted, _ := ctx.Value(acceptKey{}).([]string)
	return accepted
}

// sendAccepted names what ctx accepts in the header of a call. A forwarded call always has that header.
func sendAccepted(ctx context.Context, h http.Header) {
	if accepted := Accepted(ctx); len(accepted) > 0 {
		h.Set(acceptHeader, strings.Join(accepted, ","))
	} else if h.Get(viaHeader) != "" {
		h.Set(acceptHeader, "none")
	}
}

// withAccepted returns ctx with what a request's header accepts.
func withAccepted(ctx context.Context, h http.Header) context.Context {
	// A node of 0.6.0 forwards no acceptance, so a refusal could never be overcome. Its calls act as they did.
	if h.Get(viaHeader) != "" && h.Get(acceptHeader) == "" {
		return Accepting(ctx, AcceptAll)
	}
	list := strings.Join(h.Values(acceptHeader), ",")
	return Accepting(ctx, strings.Fields(strings.ReplaceAll(list, ",", " "))...)
}

// A ConsentError is the refusal of a call that has not accepted what it would destroy. It wraps
// redoubt.ErrState.
type ConsentError struct {
	Consequences []*adminv1.Consequence // those that were not accepted
	Err          error
}

// Error returns the text of Err.
func (e *ConsentError) Error() string { return e.Err.Error() }

// Unwrap returns Err.
func (e *ConsentError) Unwrap() error { return e.Err }

// RequireAccepted returns an error that wraps a *ConsentError, unless ctx accepts each of the
// consequences that needs it. op and object name the call, as in redoubt.Error.
func RequireAccepted(ctx context.Context, op, object string, consequences []*adminv1.Consequence) error {
	var open []*adminv1.Consequence
	var texts, hints []string
	for _, c := range consequences {
		accepts := func(s string) bool { return s == AcceptAll || s == c.Kind || s == c.Id }
		if !c.NeedsAcceptance || slices.ContainsFunc(Accepted(ctx), accepts) {
			continue
		}
		open, texts = append(open, c), append(texts, c.Text)
		if c.Hint != "" && !slices.Contains(hints, c.Hint) {
			hints = append(hints, c.Hint)
		}
	}
	if len(open) == 0 {
		return nil
	}
	return &redoubt.Error{Op: op, Object: object,
		Err:  &ConsentError{Consequences: open, Err: fmt.Errorf("%s: %w", strings.Join(texts, "; "), redoubt.ErrState)},
		Hint: strings.Join(append(hints, "to accept this, repeat the command with --yes"), "; ")}
}

// PreviewOf returns the request with which PreviewCall reports the consequences of another request.
func PreviewOf(request proto.Message) *adminv1.PreviewCallRequest {
	text, _ := protojson.Marshal(request) // It fails for invalid UTF-8, and the daemon refuses an empty text.
	return &adminv1.PreviewCallRequest{Method: calls.MethodOf(request), Request: string(text)}
}
