// Package effect finds out whether an operation has changed a setting.
//
// The caller puts a Record into the context with Watch, and the code that stores settings calls
// Note. The admin RPC carries the result from the daemon's record to the caller's, so a command
// that makes several calls, or a call that is forwarded, needs no code of its own.
//
// An operation that notes nothing counts as a change. So a path that nobody has thought of never
// reports that nothing has changed when something has.
package effect

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/redoubt-dr/redoubt"
)

// A Record collects the notes of one operation. It is safe for concurrent use.
type Record struct {
	changed, unchanged atomic.Bool
	trial              bool
}

// Changed reports whether a change was noted, or nothing at all.
func (r *Record) Changed() bool { return r.changed.Load() || !r.unchanged.Load() }

type recordKey struct{}

// Watch returns a context whose notes go to a new record, and not to that of ctx.
func Watch(ctx context.Context) (context.Context, *Record) {
	r := &Record{}
	return context.WithValue(ctx, recordKey{}, r), r
}

// Ignore returns a context for writes that change no setting, such as the time of a check. They
// are not noted, and a trial permits them.
func Ignore(ctx context.Context) context.Context {
	ctx, _ = Watch(ctx)
	return ctx
}

// Note says whether a step has changed a setting. One change outweighs all other notes.
func Note(ctx context.Context, changed bool) {
	switch r, ok := ctx.Value(recordKey{}).(*Record); {
	case ok && changed:
		r.changed.Store(true)
	case ok:
		r.unchanged.Store(true)
	}
}

// Trial returns a context in which an operation succeeds only if it has nothing to change. The
// operation must call Permit before each change.
func Trial(ctx context.Context) context.Context {
	return context.WithValue(ctx, recordKey{}, &Record{trial: true})
}

var errTrial = errors.New("the operation would change a setting")

// Permit returns an error if a step of a trial would change a setting.
func Permit(ctx context.Context, changes bool) error {
	if r, ok := ctx.Value(recordKey{}).(*Record); ok && r.trial && changes {
		return errTrial
	}
	return nil
}

type needless struct{ error }

func (e needless) Unwrap() error { return e.error }

// Needless marks the refusal of an operation whose result is already in place, such as the removal
// of something that does not exist. The text and the conditions of err stay the same.
func Needless(err error) error {
	if e, ok := err.(*redoubt.Error); ok && e.Err != nil { //nolint:errorlint // it must stay outermost, where it names the operation
		marked := *e
		marked.Err = Needless(e.Err)
		return &marked
	}
	return needless{err}
}

// IsNeedless reports whether err has the mark of Needless.
func IsNeedless(err error) bool { return errors.As(err, new(needless)) }
