package cluster

import (
	"fmt"

	"github.com/redoubt-dr/redoubt"
)

const (
	quorumHint = "check that more than half of the nodes are running"
	rejoinHint = "to rejoin, give the node an empty data_dir and a new name, and run: redoubt node add NAME"
)

// fail builds the typed error of this package.
func fail(op, object string, cause error, hint string) error {
	return &redoubt.Error{Op: op, Object: object, Err: cause, Hint: hint}
}

func invalid(op, object, why string) error {
	return fail(op, object, fmt.Errorf("%s: %w", why, redoubt.ErrInvalid), "")
}

func damaged(format string, v ...any) error {
	return fmt.Errorf("%s: %w", fmt.Sprintf(format, v...), redoubt.ErrCorrupt)
}
