package errtext

import (
	"errors"
	"fmt"
	"syscall"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

func TestDescribeLeadsWithTheCause(t *testing.T) {
	remove := func(err error) error { return &redoubt.Error{Op: "remove node", Object: "t1", Err: err} }
	running := fmt.Errorf("the node is still running: %w", redoubt.ErrState)
	for want, err := range map[string]error{
		"the node is still running":                                           running,
		"the node is still running (while trying to remove node t1)":          remove(running),
		"the node is still running (while trying to remove node t1: ping)":    remove(&redoubt.Error{Op: "ping", Err: running}),
		"nothing changed: ping: no route (while trying to remove node t1)":    remove(fmt.Errorf("nothing changed: %w", &redoubt.Error{Op: "ping", Err: errors.New("no route")})),
		"name \"-\": invalid (while trying to remove node t1)":                remove(fmt.Errorf("name %q: %w", "-", redoubt.ErrInvalid)),
		"cannot remove node t1: not found":                                    remove(redoubt.NewRemoteError("not found", redoubt.ErrNotFound)),
		"cannot remove node t1: no space left on device":                      remove(syscall.ENOSPC),
		"cannot remove node t1: line 1: unknown key\nline 2: value is absent": remove(errors.New("line 1: unknown key\nline 2: value is absent")),
	} {
		if got := Describe(err); got != want {
			t.Errorf("Describe returned %q, want %q", got, want)
		}
	}
}
