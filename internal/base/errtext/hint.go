package errtext

import "github.com/redoubt-dr/redoubt"

// WithHint returns the text of err, followed by its hint if it has one. It is for places that
// have only one line for both.
func WithHint(err error) string {
	if hint := redoubt.Hint(err); hint != "" {
		return err.Error() + "; " + hint
	}
	return err.Error()
}
