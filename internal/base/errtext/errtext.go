// Package errtext words errors for people: the cause first, then what was being done.
//
// It changes only how an error is displayed. The result of Error stays as it is, because
// JSON output, peers of other versions and the replicated catalog carry that text.
package errtext

import (
	"strings"
	"syscall"

	"github.com/redoubt-dr/redoubt"
)

// Split separates the operations at the start of err's text from its cause. It stops at
// the first error that is not a *redoubt.Error, so no text is lost.
func Split(err error) (operations string, cause error) {
	var steps []string
	for {
		e, ok := err.(*redoubt.Error)
		if !ok || e.Err == nil {
			return strings.Join(steps, ": "), err
		}
		steps = append(steps, strings.TrimSpace(e.Op+" "+e.Object))
		err = e.Err
	}
}

// Describe returns "CAUSE (while trying to OPERATION)". If the cause means nothing by
// itself, or is a list of several lines, it returns "cannot OPERATION: CAUSE".
func Describe(err error) string {
	operations, cause := Split(err)
	text := withoutCondition(strings.TrimSpace(cause.Error()))
	switch {
	case operations == "":
		return text
	case isGeneric(cause) || strings.Contains(text, "\n"):
		return "cannot " + operations + ": " + text
	}
	return text + " (while trying to " + operations + ")"
}

// withoutCondition removes a trailing condition that adds nothing to a full sentence.
func withoutCondition(text string) string {
	for _, condition := range []error{redoubt.ErrInvalid, redoubt.ErrState, redoubt.ErrUnavailable} {
		rest, ok := strings.CutSuffix(text, ": "+condition.Error())
		if ok && len(strings.Fields(rest)) > 3 {
			return rest
		}
	}
	return text
}

// isGeneric reports whether cause is only a condition or an error number.
func isGeneric(cause error) bool {
	if _, ok := cause.(syscall.Errno); ok {
		return true
	}
	for _, c := range redoubt.Conditions() {
		if cause.Error() == c.Err.Error() { // by text, because it may come from a peer
			return true
		}
	}
	return false
}
