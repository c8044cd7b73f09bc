package errtext

import (
	"testing"

	"github.com/redoubt-dr/redoubt"
)

func TestWithHint(t *testing.T) {
	for hint, want := range map[string]string{"": "open disk: not found", "attach it": "open disk: not found; attach it"} {
		if got := WithHint(&redoubt.Error{Op: "open", Object: "disk", Err: redoubt.ErrNotFound, Hint: hint}); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
