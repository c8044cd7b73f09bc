package redoubt

import "errors"

// UnreadableError says why stored data cannot be read: it is either lost, or only unreachable. If an
// error has several in its chain, the outermost one counts. The distinction is not sent to other
// processes.
type UnreadableError struct {
	// Lost means that the read would fail even if all nodes responded. Otherwise it may succeed later.
	Lost bool
	// Nodes are those that unreachable data waits for, as far as that is known.
	Nodes []NodeID
	Err   error
}

// Error returns the text of the cause.
func (e *UnreadableError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *UnreadableError) Unwrap() error { return e.Err }

// IsLost reports whether err says that stored data is gone. Only overwriting it helps.
func IsLost(err error) bool {
	e, ok := errors.AsType[*UnreadableError](err)
	return ok && e.Lost
}

// IsUnreachable reports whether err says that stored data cannot be read at present, but may be intact.
func IsUnreachable(err error) bool {
	e, ok := errors.AsType[*UnreadableError](err)
	return ok && !e.Lost
}
