package admin

import (
	"errors"
	"path"
	"strings"

	"connectrpc.com/connect"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/base/effect"
	"github.com/redoubt-dr/redoubt/internal/base/errtext"
)

// A WaitingError is the refusal of a call that waits for approval.
type WaitingError struct {
	Request string // its ID
	Err     error
}

// Error returns the text of Err.
func (e *WaitingError) Error() string { return e.Err.Error() }

// Unwrap returns Err.
func (e *WaitingError) Unwrap() error { return e.Err }

// ToConnect turns an error into the refusal that the caller of
// procedure gets: a connect code, the error's text, and an ErrorDetail with
// reason and hint. It returns nil for nil.
func ToConnect(procedure string, err error) error {
	if err == nil {
		return nil
	}
	var ce *connect.Error
	if errors.As(err, &ce) && detailOf(ce) != nil {
		return ce // made here already
	}
	d := &adminv1.ErrorDetail{Op: path.Base(procedure), Hint: redoubt.Hint(err), Message: err.Error()}
	c := conditionOf(err)
	if ce != nil && c.Err == nil { // connect's own: a request that it could not read
		c.Status, d.Message = uint32(ce.Code()), ce.Message()
		if m, ok := conditionOfCode(ce.Code()); ok {
			c = m
		}
	}
	d.Reason = c.Reason
	if e, ok := err.(*redoubt.Error); ok && e.Err != nil { //nolint:errorlint // only the outermost names op and object
		d.Op, d.Object, d.Message = e.Op, e.Object, e.Err.Error()
		d.Steps, _ = errtext.Split(e.Err)
	}
	d.Description = errtext.Describe(err)
	if waiting, ok := errors.AsType[*WaitingError](err); ok {
		d.Request = waiting.Request
	}
	if unaccepted, ok := errors.AsType[*ConsentError](err); ok {
		d.Consequences = unaccepted.Consequences
	}
	out := connect.NewError(connect.Code(c.Status), errors.New(err.Error()))
	if det, derr := connect.NewErrorDetail(d); derr == nil {
		out.AddDetail(det)
	}
	if effect.IsNeedless(err) {
		out.Meta().Set(unchangedHeader, "true")
	}
	return out
}

// FromConnect turns a refusal back into the error that the node had: a
// *redoubt.Error that wraps the same sentinel and carries the same hint. An
// error that did not come from a node (no contact, time-out) names target.
func FromConnect(target, procedure string, err error) error {
	if err == nil {
		return nil
	}
	var ce *connect.Error
	if !errors.As(err, &ce) {
		return err
	}
	if d := detailOf(ce); d != nil {
		c, _ := conditionNamed(Reason(d.GetReason()))
		var cause error = redoubt.NewRemoteError(d.GetMessage(), c.Err)
		if text, ok := strings.CutPrefix(d.GetMessage(), d.GetSteps()+": "); ok && d.GetSteps() != "" {
			cause = &redoubt.Error{Op: d.GetSteps(), Err: redoubt.NewRemoteError(text, c.Err)}
		}
		if d.GetRequest() != "" {
			cause = &WaitingError{Request: d.GetRequest(), Err: cause}
		}
		if len(d.GetConsequences()) > 0 {
			cause = &ConsentError{Consequences: d.GetConsequences(), Err: cause}
		}
		if ce.Meta().Get(unchangedHeader) == "true" {
			cause = effect.Needless(cause)
		}
		return &redoubt.Error{Op: d.GetOp(), Object: d.GetObject(), Hint: d.GetHint(), Err: cause}
	}
	return noContact(target, procedure, ce)
}

func detailOf(ce *connect.Error) *adminv1.ErrorDetail {
	for _, d := range ce.Details() {
		v, err := d.Value()
		if err != nil {
			continue
		}
		if m, ok := v.(*adminv1.ErrorDetail); ok {
			return m
		}
	}
	return nil
}
