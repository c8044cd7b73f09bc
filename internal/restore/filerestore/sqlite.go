package filerestore

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// sqliteSuffixes name the files in which SQLite keeps part of a database. The -shm file is only a
// cache, which the first program to open the database rebuilds.
var sqliteSuffixes = []string{"-wal", "-journal"}

// mayBeSQLite reports whether a file consists of whole pages of the smallest size. The header would
// not identify an encrypted database.
func mayBeSQLite(size uint64) bool { return size > 0 && size%512 == 0 }

// startsSQLiteLog recognises a write-ahead log or a rollback journal by its first four bytes.
// SQLite ignores one that starts in any other way.
func startsSQLiteLog(b []byte) bool {
	return bytes.HasPrefix(b, []byte("\x37\x7f\x06")) || bytes.HasPrefix(b, []byte("\xd9\xd5\x05\xf9"))
}

// Companions returns the suffixes of the files that belong to s.Path, which has the given size, if
// that is an SQLite database. A damaged log is included, so that its copy reports the damage.
func (s Source) Companions(ctx context.Context, size uint64) (suffixes []string, err error) {
	if !mayBeSQLite(size) {
		return nil, nil
	}
	for _, suffix := range sqliteSuffixes {
		switch start, err := s.start(ctx, suffix); {
		case startsSQLiteLog(start):
			suffixes = append(suffixes, suffix)
		case errors.Is(err, redoubt.ErrCorrupt): // In a damaged directory, that is also the error for a name that never existed.
			if header, _ := s.start(ctx, ""); bytes.HasPrefix(header, []byte("SQLite format 3\x00")) {
				suffixes = append(suffixes, suffix)
			}
		case err == nil, errors.Is(err, errEnough), errors.Is(err, redoubt.ErrNotFound), errors.Is(err, redoubt.ErrInvalid):
		default:
			return nil, err
		}
	}
	return suffixes, nil
}

// start returns the first bytes of s.Path with a suffix, or none if it begins with a hole.
func (s Source) start(ctx context.Context, suffix string) ([]byte, error) {
	var first firstData
	err := s.Client.CopyFile(ctx, &adminv1.ReadFileRequest{Group: s.Group, Point: s.Point, Path: []byte(s.Path + suffix)}, 0, &first)
	return first, err
}

// firstData is an admin.PointSink that stops at the first data.
type firstData []byte

func (*firstData) Begin(*adminv1.PointHeader) error { return nil }

func (d *firstData) Data(off uint64, b []byte) error {
	if off == 0 {
		*d = bytes.Clone(b)
	}
	return errEnough
}

// CompanionWarning explains why a file was copied together with the database at to.
func CompanionWarning(to, suffix string) string {
	return fmt.Sprintf("%q was restored too, because SQLite keeps part of the database there; move or rename the two files together", to+suffix)
}
