package journal

import (
	"bytes"
	"errors"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// ReadState returns the ID of the journal in the folder dir and the value that
// PutState has kept there under key, nil if there is none. It changes nothing, and
// works also while another process has the journal open. The error wraps
// redoubt.ErrNotFound if there is no journal.
func ReadState(dir, key string) (id string, value []byte, err error) {
	in, err := newInspector(vfs.OS, dir)
	if errors.Is(err, redoubt.ErrCorrupt) {
		err = &redoubt.Error{Op: "open journal", Object: dir, Hint: hintCorrupt, Err: err}
	}
	if err != nil {
		return "", nil, err
	}
	return in.facts.ID, bytes.Clone(in.facts.State[key]), nil
}
