package export

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/cryptfs"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// Decrypt copies the closed, encrypted export in dir to the new directory to, as an unencrypted
// export. It copies whichever files there are, except caches, so it also works on a damaged export.
func Decrypt(ctx context.Context, dir, to string, keys secret.GroupKeys) (err error) {
	key, err := journalKey(dir, keys)
	if err != nil {
		return err
	}
	if key.key == nil {
		return &redoubt.Error{Op: "decrypt", Object: dir, Err: fmt.Errorf("this is not the directory of an encrypted export: %w", redoubt.ErrInvalid),
			Hint: "a node's exports are in DATA_DIR/exports/GROUP/ID"}
	}
	if err := os.Mkdir(to, 0o700); err != nil {
		return &redoubt.Error{Op: "decrypt", Object: dir, Err: err, Hint: "name a new directory whose parent exists"}
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.RemoveAll(to))
		}
	}()
	if err := os.Mkdir(journalPath(to), 0o700); err != nil {
		return err
	}
	for _, files := range []struct {
		pattern string
		key     fileKey
	}{{"disk-*.data*", key}, {"disk-*.alloc", fileKey{}}, {"journal/facts-?", key}, {"journal/seg-*", key}, {"journal/dirty-*", key}} {
		names, _ := fs.Glob(os.DirFS(dir), files.pattern) // the patterns are valid
		for _, name := range names {
			if err := copyPlain(ctx, filepath.Join(dir, name), filepath.Join(to, name), files.key); err != nil {
				return err
			}
		}
	}
	if s, unreadable := readSpec(dir); unreadable == nil {
		s.Version, s.Encryption = specVersion, nil
		err = writeSpec(to, s)
	}
	return errors.Join(err, vfs.OS.SyncDir(journalPath(to)), vfs.OS.SyncDir(to), vfs.OS.SyncDir(filepath.Dir(to)))
}

// copyPlain copies the plaintext of a file, and keeps its holes.
func copyPlain(ctx context.Context, from, to string, key fileKey) (err error) {
	in, err := vfs.OS.OpenFile(from, os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	content := key.content(in)
	defer func() { _ = content.Close() }() // nothing was written
	size, err := content.Size()
	if err != nil {
		return err
	}
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Sync(), out.Close()) }()
	buf := make([]byte, 1<<20)
	copyRange := func(r io.ReaderAt, off, end int64) error {
		_, err := io.CopyBuffer(io.NewOffsetWriter(out, off), io.NewSectionReader(r, off, end-off), buf)
		return err
	}
	sectors := size &^ (cryptfs.SectorSize - 1) // the rest is a data file's stamp, which is not encrypted
	for off, end := int64(0), int64(0); end < sectors; {
		if off, end, err = vfs.NextData(in, end); errors.Is(err, io.EOF) || off >= sectors {
			break
		}
		if err != nil {
			return err
		}
		end = min(end, off+64<<20, sectors)
		if err := errors.Join(copyRange(content, off, end), ctx.Err()); err != nil {
			return err
		}
	}
	return errors.Join(copyRange(in, sectors, size), out.Truncate(size))
}
