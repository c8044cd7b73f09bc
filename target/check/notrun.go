package check

import (
	"errors"

	"github.com/redoubt-dr/redoubt/internal/base/hook"
)

// ExitNotRun is the exit code by which a script says that it could not look at the
// disks, for want of a tool, a permission or room: EX_TEMPFAIL of sysexits.h.
const ExitNotRun = 75

// errNotRun is all that a receipt says then. It says nothing about the point.
// Signed receipts store the text, so it must not change.
var errNotRun = errors.New("the script reported that it could not check the disks (exit code 75)")

// oldNotRun is the text of errNotRun in the receipts of version 0.2.0.
const oldNotRun = "the script could not look at the disks (exit code 75)"

// saysOf turns the end of a script into a part of the verdict.
func saysOf(r hook.Result, err error) error {
	if err != nil && r.Exit == ExitNotRun {
		return errNotRun
	}
	return err
}

// NotRun reports whether the script could not look, and nothing else was wrong.
func (r *Receipt) NotRun() bool {
	return !r.Passed && (r.Problem == errNotRun.Error() || r.Problem == oldNotRun)
}

// NotRun is Receipt.NotRun of a signed receipt, whose signature is not asked for.
func NotRun(signed []byte) bool {
	r, _, _, err := open(signed)
	return err == nil && r.NotRun()
}
