package vcenter

import (
	"strings"
	"unicode"

	"github.com/redoubt-dr/redoubt"
)

// A Cause is a reason for which an operation fails. Test for it with errors.Is, which also matches
// the corresponding condition of package redoubt.
type Cause string

// The causes. Their values are part of the program's protocol.
const (
	ErrNoProgram   Cause = "no_program"  // redoubt-vcenter is not installed
	ErrUnreachable Cause = "unreachable" // no connection, or no answer in time
	ErrBusy        Cause = "busy"        // a passing error; the call may have taken effect
	ErrHostDown    Cause = "host_down"   // vCenter has lost contact with the VM
	ErrCertificate Cause = "certificate" // not trusted, or not the pinned one
	ErrLogin       Cause = "login"       // wrong user name or password
	ErrExpired     Cause = "expired"     // the session expired again after a second login
	ErrPrivilege   Cause = "privilege"   // the message names the privilege
	ErrNoSpace     Cause = "no_space"    // the datastore is full
	ErrNoVM        Cause = "no_vm"       // the VM does not exist, or the user may not see it
	ErrAmbiguous   Cause = "ambiguous"   // several VMs fit, or the VM is not the expected one
	ErrRunning     Cause = "running"     // the VM must be powered off first
	ErrInvalid     Cause = "invalid"     // the request is wrong
	ErrRefused     Cause = "refused"     // any other error from vCenter
)

func (c Cause) Error() string { return "vCenter: " + string(c) }

// Unwrap returns the condition that the admin API reports for the cause. A refusal by vCenter is not
// redoubt.ErrDenied, which would mean that the site refuses its own caller.
func (c Cause) Unwrap() error {
	switch c {
	case ErrUnreachable, ErrBusy, ErrHostDown, ErrExpired:
		return redoubt.ErrUnavailable
	case ErrNoVM:
		return redoubt.ErrNotFound
	case ErrInvalid:
		return redoubt.ErrInvalid
	}
	return redoubt.ErrState
}

// A Failure is an error as the program reports it. A Client returns it inside a redoubt.Error that
// carries its hint.
type Failure struct {
	Cause   Cause  `json:"cause"`
	Message string `json:"message"`
	Hint    string `json:"hint,omitempty"`
}

// Error returns the message as one line without control characters, because it can quote vCenter.
func (f *Failure) Error() string {
	return strings.Join(strings.FieldsFunc(f.Message, func(r rune) bool { return !unicode.IsGraphic(r) }), " ")
}

// Unwrap returns the cause.
func (f *Failure) Unwrap() error { return f.Cause }

func (f *Failure) during(op, object string) error {
	return &redoubt.Error{Op: op, Object: object, Err: f, Hint: f.Hint}
}
