package wire

import (
	"strings"
	"syscall"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

func TestExhaustionReplacesOtherHints(t *testing.T) {
	for _, errno := range []error{syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM} {
		for _, cause := range []error{errno, DecodeError("ask", "t2", EncodeError(errno))} {
			if hint := redoubt.Hint(&redoubt.Error{Op: "read", Err: cause, Hint: "delete the file"}); !strings.Contains(hint, "run out of") {
				t.Errorf("%v has the hint %q", cause, hint)
			}
		}
	}
}
