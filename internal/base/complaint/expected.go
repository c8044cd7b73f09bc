package complaint

import "errors"

// Expected marks an error that is part of a normal step, such as the end of a connection in a planned failover.
// The caller gets the same text and conditions, but should not log a warning. The mark is not sent to peers.
func Expected(err error) error { return expected{err} }

// IsExpected reports whether err wraps an error that Expected has marked.
func IsExpected(err error) bool {
	_, ok := errors.AsType[expected](err)
	return ok
}

type expected struct{ error }

func (e expected) Unwrap() error { return e.error }
