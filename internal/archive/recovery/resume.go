package recovery

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/archive"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// measure counts the data of all disks, if progress is wanted.
func (o *restore) measure(ctx context.Context, disks []redoubt.Disk) error {
	r := o.reader
	if o.SkipDamaged {
		r = r.With(archive.ReadOptions{Missing: func(redoubt.Extent) {}})
	}
	for i := 0; i < len(disks) && o.Progress != nil; i++ {
		n, err := r.DataRegions(ctx, disks[i].ID)
		if o.total += n; err != nil {
			return err
		}
	}
	return nil
}

// eachData passes a disk's data to write, and downloads only what earlier runs lack. partial may be
// nil. Skipped ranges are listed in a file before it returns, and so before the image gets its name.
func (o *restore) eachData(ctx context.Context, d redoubt.Disk, done *RestoredDisk, partial io.ReaderAt, write func(off uint64, data []byte) error) error {
	var options archive.ReadOptions
	if partial != nil {
		options.Have = append(options.Have, partial)
	}
	if old, err := os.Open(done.File); err == nil {
		defer func() { _ = old.Close() }() // it was only read
		if o.resumed || o.SkipDamaged || isFile(o.missingPath(d)) {
			options.Have = append(options.Have, old)
		}
	}
	var missing []redoubt.Extent
	if o.SkipDamaged {
		options.Missing = func(e redoubt.Extent) { missing = append(missing, e) }
	}
	var counted uint64 // the end of the last region in o.done
	err := o.reader.With(options).EachData(ctx, d.ID, func(off uint64, data []byte) error {
		end := (off+uint64(len(data))-1)/archive.RegionSize + 1
		o.done, counted = o.done+end-max(counted, off/archive.RegionSize), end
		if done.DataBytes += uint64(len(data)); o.Progress != nil {
			o.Progress(o.done*archive.RegionSize, max(o.done, o.total)*archive.RegionSize)
		}
		return write(off, data)
	})
	if errors.Is(err, redoubt.ErrCorrupt) || errors.Is(err, redoubt.ErrUnavailable) {
		return &redoubt.Error{Op: "restore to", Object: done.File, Err: err, Hint: "repeat the command to resume; if the same data fails again, try another point or copy of the archive, or add --skip-damaged to restore what is intact"}
	}
	if err != nil || missing == nil {
		return err
	}
	list := []byte("# offset and length, in bytes, of each range that was filled with zeros\n")
	for _, e := range extents.Union(missing) {
		done.Missing, list = append(done.Missing, Range(e)), fmt.Appendf(list, "%d %d\n", e.Off, e.Len)
	}
	done.MissingList = o.missingPath(d)
	return vfs.WriteOutput(done.MissingList, list, 0o600, true)
}

// isFinished reports whether an earlier run seems to have finished a disk's image.
func (o *restore) isFinished(d redoubt.Disk) bool {
	return o.resumed && !o.Replace && isFile(o.imagePath(d))
}

// compareImage accepts an existing image if it equals the disk. It never changes the image.
func (o *restore) compareImage(ctx context.Context, d redoubt.Disk, done *RestoredDisk) error {
	differs := existsError(done.File, fmt.Errorf("an image with other content %w", redoubt.ErrExists))
	f, err := os.Open(done.File)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()                         // it was only read
	defer context.AfterFunc(ctx, func() { _ = f.Close() })() // this ends the hashing
	if info, err := f.Stat(); err != nil || uint64(info.Size()) != d.Size {
		return differs
	}
	sum := newContentSum(true)
	err = o.eachData(ctx, d, done, nil, func(off uint64, data []byte) error {
		found := make([]byte, len(data))
		_, err := f.ReadAt(found, int64(off))
		if sum.add(off, data); err == nil && !bytes.Equal(found, data) {
			return differs
		}
		return err
	})
	if err != nil {
		return err
	}
	if err = sum.check(ctx, done.File, d.Size); errors.Is(err, redoubt.ErrCorrupt) { // it has data where the disk has none
		return differs
	}
	if err == nil && o.Hash {
		hash := sha256.New()
		_, err = io.Copy(hash, f)
		done.SHA256 = hex.EncodeToString(hash.Sum(nil))
	}
	return err
}

func isFile(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.Mode().IsRegular()
}

func removeIfPresent(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
