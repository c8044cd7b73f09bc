package redoubt

import (
	"context"
	"errors"
	"slices"
	"strings"
	"syscall"
)

// The conditions that callers test for with errors.Is. Each is wrapped in an
// Error that says what was done to which object.
var (
	// ErrInvalid: the input is wrong; nothing was changed.
	ErrInvalid = errors.New("invalid")
	// ErrNotFound: no such group, disk, node, point or export.
	ErrNotFound = errors.New("not found")
	// ErrExists: it is there already, and differs.
	ErrExists = errors.New("already exists")
	// ErrState: the operation is not allowed in the group's present state.
	ErrState = errors.New("not allowed in this state")
	// ErrFenced: the caller's epoch is over; another writer has the group.
	ErrFenced = errors.New("fenced: a later epoch has taken over")
	// ErrReadOnly: the disk takes no writes at present.
	ErrReadOnly = errors.New("read-only")
	// ErrOutOfRange: the extent does not lie inside the disk.
	ErrOutOfRange = errors.New("outside of the disk")
	// ErrJournalFull: the journal has no room; trimming waits for the secondary or for the apply.
	ErrJournalFull = errors.New("journal full")
	// ErrCorrupt: stored or received bytes do not match their checksum or format.
	ErrCorrupt = errors.New("corrupt")
	// ErrVersion: the format is newer than this program.
	ErrVersion = errors.New("written by a newer version")
	// ErrGap: an LSN does not follow the last one.
	ErrGap = errors.New("not contiguous")
	// ErrFailed: an earlier write or sync failed; nothing succeeds until it is reopened.
	ErrFailed = errors.New("unusable after an earlier failure, until reopened and checked")
	// ErrUnavailable: too few nodes, no leader, or no contact; trying again may help.
	ErrUnavailable = errors.New("unavailable")
	// ErrDenied: the peer's certificate does not allow it.
	ErrDenied = errors.New("denied")
	// ErrScript: a script of the administrator failed or took too long.
	ErrScript = errors.New("script failed")
	// ErrClosed: used after Close.
	ErrClosed = errors.New("closed")
)

// A Condition is what an error can mean to a caller, with what stands for it outside of
// the program. Other versions speak and have stored that: it is never changed, and never
// used again for something else. A number of 0 says that there is none.
type Condition struct {
	Err     error
	Reason  string // in ErrorDetail of the admin API, and in the JSON of the command
	Status  uint32 // gRPC's status code of such a refusal
	Wire    int    // in the frames between hosts
	Outcome uint8  // in what the cluster stores of a command that was refused
}

var conditions = []Condition{
	{ErrDenied, "denied", 7, 14, 0},
	{ErrFenced, "fenced", 10, 5, 5},
	{ErrState, "state", 9, 4, 4},
	{ErrReadOnly, "read_only", 9, 6, 0},
	{ErrNotFound, "not_found", 5, 2, 2},
	{ErrExists, "exists", 6, 3, 3},
	{ErrOutOfRange, "out_of_range", 11, 7, 0},
	{ErrJournalFull, "journal_full", 8, 8, 0},
	{ErrVersion, "version", 12, 10, 8},
	{ErrCorrupt, "corrupt", 15, 9, 9},
	{ErrGap, "gap", 15, 11, 6},
	{ErrFailed, "failed", 13, 12, 0},
	{ErrInvalid, "invalid", 3, 1, 1},
	{ErrScript, "script", 10, 0, 0},
	{ErrUnavailable, "unavailable", 14, 13, 7},
	{ErrClosed, "closed", 14, 15, 0},
	{context.DeadlineExceeded, "timeout", 4, 33, 0},
	{context.Canceled, "canceled", 1, 32, 0},
}

// Conditions returns all of them, in order of preference for an error that wraps several:
// who may act comes before what the object's state is, and that before what is merely out
// of reach.
func Conditions() []Condition { return slices.Clone(conditions) }

// Error says what failed, on which object, why, and what the operator can do.
type Error struct {
	Op     string // what was being done, such as "open journal"
	Object string // on what: a path, a group, an address; may be empty
	Hint   string // what the operator can do; may be empty
	Err    error  // the cause
}

// Error returns "OP OBJECT: CAUSE", without the hint.
func (e *Error) Error() string {
	var b strings.Builder
	b.WriteString(e.Op)
	if e.Object != "" {
		b.WriteString(" " + e.Object)
	}
	if e.Err != nil {
		b.WriteString(": " + e.Err.Error())
	}
	return b.String()
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// IsExhausted reports whether err is a lack of file descriptors or memory. Such an error says nothing
// about the disk or the data, and must never be taken for damage.
func IsExhausted(err error) bool { return exhaustionHint(err) != "" }

func exhaustionHint(err error) string {
	switch {
	case errors.Is(err, syscall.EMFILE):
		return "the process has run out of file descriptors, which harms no stored data; if this continues, raise its limit (LimitNOFILE in its systemd unit, or ulimit -n)"
	case errors.Is(err, syscall.ENFILE):
		return "the computer has run out of file descriptors, which harms no stored data; if this continues, raise the sysctl fs.file-max"
	case errors.Is(err, syscall.ENOMEM):
		return "the process has run out of memory, which harms no stored data; if this continues, free some memory or raise the process's limit"
	}
	return ""
}

// Hint returns the hint of the outermost Error in err's chain that has one. Those hints assume a
// fault of their object, so an error for which IsExhausted is true gets its own hint instead.
func Hint(err error) string {
	if hint := exhaustionHint(err); hint != "" {
		if errors.Is(err, ErrFailed) {
			hint += "; then restart redoubtd"
		}
		return hint
	}
	for err != nil {
		var e *Error
		if !errors.As(err, &e) {
			return ""
		}
		if e.Hint != "" {
			return e.Hint
		}
		err = e.Err
	}
	return ""
}

// RemoteError is an error that happened elsewhere: at a peer, on another node, or earlier,
// as it was recorded. errors.Is finds the conditions that it was there.
type RemoteError struct {
	Text string // as it was said there
	is   []error
}

// NewRemoteError returns the error with that text, which was each of the conditions that
// are not nil.
func NewRemoteError(text string, is ...error) *RemoteError {
	return &RemoteError{Text: text, is: slices.DeleteFunc(is, func(err error) bool { return err == nil })}
}

// Error returns the text.
func (e *RemoteError) Error() string { return e.Text }

// Unwrap returns the conditions.
func (e *RemoteError) Unwrap() []error { return e.is }
