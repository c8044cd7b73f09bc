package journal

import (
	"errors"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// HasUnapplied reports whether the closed journal in dir holds writes that its disks may
// lack. It changes nothing, and reads no payload. The error wraps redoubt.ErrNotFound if
// there is no journal.
func HasUnapplied(dir string) (found bool, err error) {
	in, err := newInspector(vfs.OS, dir)
	if err != nil {
		return false, err
	}
	applied := in.facts.Applied
	if in.facts.Clean || in.facts.Watermark > applied {
		return in.facts.Watermark > applied, nil
	}
	segments, err := in.segments()
	for _, s := range segments {
		if err == nil && !found && s.skip == "" {
			s.w = extent{end: pageSize}
			// The scan ends with an error at the first page that is no batch.
			_ = scanHeads(&pager{file: s.file, size: s.size}, in.id, s.segment, &s.w, s.limit(), func(h *batchHead) {
				found = found || h.last() > applied
			})
		}
		err = errors.Join(err, s.file.Close())
	}
	if err != nil {
		return false, &redoubt.Error{Op: "read journal", Object: dir, Err: err}
	}
	return found, nil
}
