package segment

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/secret"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// errNoRoom: the file system is full, or descriptors or memory have run out. What was asked for
// is refused, what is stored is as it was, and nothing is latched.
var errNoRoom = errors.New("no free space")

// noRoom refuses what needs so many bytes more than there are.
func noRoom(op, name string, bytes int64, err error) error {
	if redoubt.IsExhausted(err) {
		return &redoubt.Error{Op: op, Object: name, Err: redoubt.NewRemoteError(err.Error(), err, errNoRoom)}
	}
	return &redoubt.Error{Op: op, Object: name, Err: fmt.Errorf("%w: %w", errNoRoom, err),
		Hint: fmt.Sprintf("free up %d bytes on the node's file system; the node then continues automatically and rebuilds the missing shards", bytes)}
}

// zeroPiece is the bytes of zeros that one write reserves where the file system
// cannot preallocate.
const zeroPiece = 1 << 20

// begin creates the next file, with all of its space reserved, FileSize or least
// if that is more, and makes its name durable. errNoRoom: there is no space for it;
// it is not there. On a full disk, a purpose that frees space gets a spare file, or else a smaller one.
func (w *writer) begin(least int64, p purpose) error {
	n, size := w.number+1, max(w.l.o.FileSize, least)
	name := logFiles.Name(w.l.dir, n)
	var f vfs.File
	err := w.l.keepSpares(p)
	mayBorrow := err == nil && p != storing && least <= w.l.o.FileSize
	if err == nil {
		f, err = w.l.createFile(name, n, w.key, size)
	}
	w.lent = p != storing
	for vfs.IsNoSpace(err) {
		if rerr := w.l.o.FS.Remove(name); rerr != nil && !errors.Is(rerr, fs.ErrNotExist) { // nothing is in it
			return errors.Join(err, rerr)
		}
		full := noRoom("create shard log file", name, max(w.l.o.FileSize, least), err)
		if !mayBorrow {
			return full
		}
		if size == w.l.o.FileSize {
			if f, err = w.l.spend(p, name, n, w.key); !errors.Is(err, fs.ErrNotExist) {
				continue
			}
		}
		if size == least {
			return full
		}
		size = max(size/2, least)
		f, err = w.l.createFile(name, n, w.key, size)
	}
	if redoubt.IsExhausted(err) {
		if rerr := w.l.o.FS.Remove(name); rerr == nil || errors.Is(rerr, fs.ErrNotExist) { // nothing is in it
			return noRoom("create shard log file", name, size, err)
		}
	}
	if err != nil {
		return err
	}
	w.f, w.number, w.end, w.room, w.listed = &logFile{Pooled: w.l.pool.Add(f), number: n, key: w.key}, n, sector, size, nil
	w.durable.Store(sector)
	w.openDirect(name)
	w.l.mu.Lock()
	w.l.files[n] = w.f
	w.l.mu.Unlock()
	return nil
}

// createFile makes an empty file of the log with room for size bytes. After an
// error a part of it may be there.
func (l *Log) createFile(name string, n uint64, key secret.KeyID, size int64) (vfs.File, error) {
	f, err := l.o.FS.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	if l.wholeExtents && (size < l.o.FileSize || l.Needed() > uint64(l.o.FileSize)) {
		l.overwriteInPlace(name)
	}
	if err = l.reserve(f, size); err == nil {
		err = l.found(f, n, key)
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// overwriteInPlace prepares an empty file for being written on a full Btrfs, where appending to a
// partly written block would otherwise need a new one. Such a file has no checksums of Btrfs, which
// a mirror repairs itself with, so only the reserve gets this.
func (l *Log) overwriteInPlace(name string) {
	if o, ok := l.o.FS.(vfs.Overwriter); ok {
		_ = o.OverwriteInPlace(name) // The file works without it, unless no block at all is free.
	}
}

// found writes the header of a new file and makes it durable, with its name.
func (l *Log) found(f vfs.File, n uint64, key secret.KeyID) error {
	if _, err := f.WriteAt(encodeFileHeader(n, key, 0), 0); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	return l.o.FS.SyncDir(l.dir)
}

// reserve takes the space of the first size bytes of an empty file. Where the file
// system cannot do that at once (ext2, ext3, some network file systems) zeros are
// written: with a hole it would be a batch that finds no space, too late.
func (l *Log) reserve(f vfs.File, size int64) (err error) {
	piece := size
	if l.wholeExtents { // Each piece is an extent, so sealing a file early frees the unused ones.
		piece = max(size/32, 4096) &^ 4095
	}
	for off := int64(0); off < size && err == nil; off += piece {
		err = f.Allocate(off, min(piece, size-off))
	}
	if !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	zeros := make([]byte, min(size, zeroPiece))
	for off := int64(0); off < size; off += zeroPiece {
		if _, err := f.WriteAt(zeros[:min(zeroPiece, size-off)], off); err != nil {
			return err
		}
	}
	return nil
}
