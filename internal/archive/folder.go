package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

const (
	// markerPrefix, followed by the folder's ID, is the name of the empty file that Prepare creates.
	markerPrefix  = "redoubt-archive-"
	partialSuffix = ".partial"
	// partialLife is how long a file that is being written is safe from collection.
	partialLife = 24 * time.Hour
)

var (
	errNotMounted = errors.New("the archive's folder is not at this path")
	// objectName matches the names of objects. Other files are neither listed nor deleted.
	objectName = regexp.MustCompile(`[0-9a-f]{16}(\.partial)?$`)
	// preparedName matches what an unused folder may contain, also after a setup that failed.
	preparedName = regexp.MustCompile(`^(lost\+found|` + markerPrefix + `[0-9a-f]+(\.partial)?)$`)
)

// A folder is a backend in a directory, with one file for each object. It has no versions and no
// locks. A file's modification time says when it expires, which binds only Redoubt's own collection.
//
// Every operation opens the directory again and looks for the marker, so that an unmounted share is
// neither written to nor taken for an empty archive. Symbolic links cannot lead out of the directory.
type folder struct {
	*endpoint
	id     string     // empty if the folder is only read
	expiry sync.Mutex // avoids waiting for the marker's lock, which is slow on NFS
}

// inFolder runs an operation with retries. If ctx ends first, the operation is left running, because
// a call to an unreachable NFS server cannot be interrupted.
func inFolder[T any](ctx context.Context, f *folder, op string, run func(*os.Root) (T, error)) (none T, _ error) {
	var result T
	done, id := make(chan error, 1), f.id
	go func() {
		done <- f.do(ctx, op, "", func() error {
			root, err := os.OpenRoot(f.url + "/") // the slash prevents opening anything but a directory
			if err == nil {
				defer func() { _ = root.Close() }() // nothing is buffered
				if id != "" {
					_, err = root.Lstat(markerPrefix + id)
				}
			}
			if err == nil {
				result, err = run(root)
			} else if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
				err = errNotMounted
			}
			return f.explainFile(op, err)
		})
	}()
	select {
	case err := <-done:
		return result, err
	case <-ctx.Done():
		return none, ctx.Err()
	}
}

func (f *folder) explainFile(op string, err error) error {
	if _, explained := errors.AsType[*redoubt.Error](err); explained || err == nil {
		return err
	}
	condition, hint := redoubt.ErrUnavailable, "check the folder's file system"
	switch {
	case errors.Is(err, errNotMounted):
		hint = "check that the folder exists and is mounted; every node must see the same folder at this path, and the service cannot see /tmp or /home; " +
			"to replace a folder that is lost, first run redoubt archive remove"
		if f.id == "" && f.retrying == nil { // probably a wrong path, so nobody should wait
			condition = redoubt.ErrNotFound
		}
	case errors.Is(err, fs.ErrNotExist):
		condition, hint = errMissing, missingHint
	case errors.Is(err, io.EOF):
		condition, hint = errDamaged, missingHint
	case vfs.IsNoSpace(err):
		condition, hint = ErrFull, fullHint
	case errors.Is(err, fs.ErrPermission), errors.Is(err, syscall.EROFS):
		condition, hint = redoubt.ErrDenied, `check the folder's owner; on nodes, it must be the daemon's user, with the same user ID everywhere, and the folder needs a ReadWritePaths line in "systemctl edit redoubtd"`
	case errors.Is(err, redoubt.ErrFailed):
		condition = redoubt.ErrFailed
	}
	return &redoubt.Error{Op: op, Object: f.url, Err: redoubt.NewRemoteError(err.Error(), condition), Hint: hint}
}

// Prepare marks a folder as a site's archive, and returns the value for Config.FolderID. The folder
// must exist, and be empty or hold an archive. If FolderID is already set, Prepare only checks it. For
// S3 it does nothing. No other request may be running.
func (b *Bucket) Prepare(ctx context.Context) (id string, err error) {
	f, ok := b.backend.(*folder)
	switch {
	case !ok:
		return "", nil
	case f.id != "":
		return f.id, b.CheckFolder(ctx)
	}
	f.id, err = inFolder(ctx, f, "set up", func(root *os.Root) (string, error) {
		info, statErr := root.Stat(".")
		entries, err := fs.ReadDir(root.FS(), ".")
		if err := cmp.Or(statErr, err); err != nil {
			return "", err
		}
		keys, _ := fs.Glob(root.FS(), keyPrefix+"*") // the pattern is valid
		inUse := !slices.ContainsFunc(keys, keyFileName.MatchString) && slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
			return !preparedName.MatchString(e.Name())
		})
		if inUse || info.Mode()&fs.ModeSticky != 0 {
			return "", f.unsafe("the folder is used for other files", "create an empty folder for the archive")
		}
		// A copy of a folder has the original's marker, so each setup adds its own.
		id := randomHex(16)
		return id, f.write(root, markerPrefix+id, nil, time.Now())
	})
	return f.id, err
}

// CheckFolder fails unless this computer sees the folder that Prepare has marked. For S3 it does nothing.
func (b *Bucket) CheckFolder(ctx context.Context) (err error) {
	if f, ok := b.backend.(*folder); ok {
		once := &folder{endpoint: &endpoint{url: f.url}, id: f.id}
		_, err = inFolder(ctx, once, "open", func(root *os.Root) (any, error) { return nil, f.readClock(root) })
	}
	return err
}

// readClock touches the marker to learn whether this computer's clock is ahead of a file server's.
// Such a clock would expire objects early.
func (f *folder) readClock(root *os.Root) error {
	marker, err := root.OpenFile(markerPrefix+f.id, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	touchErr := unix.Futimes(int(marker.Fd()), nil) // without a time, the server uses its own
	info, err := marker.Stat()
	if err = cmp.Or(touchErr, err, marker.Close()); err == nil {
		f.skew.Store(int64(min(0, time.Until(info.ModTime()))))
	}
	return err
}

// Probe writes, reads and deletes a file.
func (f *folder) Probe(ctx context.Context) error {
	o, err := f.put(ctx, markerPrefix+randomHex(16), []byte(header), f.now().Add(-maxSkew))
	if err != nil {
		return err
	}
	_, err = f.get(ctx, o, 0, int64(len(header)))
	_, removeErr := f.removeExpired(ctx, listed{object: o})
	return cmp.Or(err, removeErr)
}

func (f *folder) put(ctx context.Context, name string, data []byte, until time.Time) (object, error) {
	if f.id == "" {
		return object{}, &redoubt.Error{Op: "write to", Object: f.url, Err: redoubt.ErrReadOnly}
	}
	return inFolder(ctx, f, "write "+name+" to", func(root *os.Root) (object, error) {
		return object{name, noVersion, fileTag(until)}, f.write(root, name, data, until)
	})
}

// fileTag returns a file's ETag. Expiry times are whole seconds, so the tag survives an extension,
// but changes when another program writes to the file.
func fileTag(modified time.Time) string { return fmt.Sprint(modified.Nanosecond()) }

// write makes a file durable under its name.
func (f *folder) write(root *os.Root, name string, data []byte, until time.Time) error {
	if err := root.MkdirAll(path.Dir(name), 0o700); err != nil {
		return err
	}
	temp := name + randomHex(16) + partialSuffix
	file, err := root.OpenFile(temp, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if _, err = file.Write(data); err == nil {
		err = f.setExpiry(root, temp, file, until)
	}
	if err = cmp.Or(err, file.Close()); err == nil {
		err = root.Rename(temp, name)
	}
	if err != nil {
		_ = root.Remove(temp) // otherwise it is collected later
	}
	for err == nil && name != "." {
		name = path.Dir(name)
		if file, err = root.Open(name); err == nil {
			err = cmp.Or(syncOnce(file), file.Close())
		}
	}
	return err
}

// syncOnce marks a failed sync so that it is not retried: a second one could succeed without storing anything.
func syncOnce(file *os.File) error {
	if err := file.Sync(); err != nil {
		return redoubt.NewRemoteError(err.Error(), err, redoubt.ErrFailed)
	}
	return nil
}

// setExpiry sets the modification time of an open file, and syncs the file.
func (f *folder) setExpiry(root *os.Root, name string, file *os.File, until time.Time) error {
	if err := cmp.Or(root.Chtimes(name, time.Time{}, until), syncOnce(file)); err != nil {
		return err
	}
	info, err := file.Stat()
	if err == nil && until.Sub(info.ModTime()) > 2*time.Second {
		return f.unsafe(fmt.Sprintf("the file system does not keep the modification time %s", until.Format(time.DateOnly)), "use another file system; these times say when objects expire")
	}
	return err
}

func (f *folder) get(ctx context.Context, o object, off, size int64) ([]byte, error) {
	return inFolder(ctx, f, "read "+o.Name+" from", func(root *os.Root) ([]byte, error) {
		file, err := root.OpenFile(o.Name, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a pipe would block
		if err != nil {
			if _, absent := root.Stat(keyPrefix); f.id == "" && absent != nil {
				err = errNotMounted
			}
			return nil, err
		}
		defer func() { _ = file.Close() }() // it was only read
		data := make([]byte, size)
		_, err = file.ReadAt(data, off)
		return data, err
	})
}

func (f *folder) list(ctx context.Context, prefix string, fn func(listed) error) error {
	all, err := inFolder(ctx, f, "list", func(root *os.Root) (all []listed, _ error) {
		if f.id != "" {
			if err := f.readClock(root); err != nil {
				return nil, err
			}
		}
		err := fs.WalkDir(root.FS(), path.Dir(prefix), func(name string, e fs.DirEntry, err error) error {
			wanted := strings.HasPrefix(name, prefix) && objectName.MatchString(name)
			if err == nil && wanted && e.Type().IsRegular() {
				var info fs.FileInfo
				if info, err = e.Info(); err == nil {
					all = append(all, listed{object: object{name, noVersion, fileTag(info.ModTime())}, size: info.Size()})
				}
			}
			if errors.Is(err, fs.ErrNotExist) {
				return nil
			}
			return err
		})
		return all, err
	})
	for i := 0; i < len(all) && err == nil; i++ {
		err = fn(all[i])
	}
	return err
}

// withExpiry calls fn with an open file and the time when it expires, and returns that time. The lock
// on the marker keeps one node from deleting a file while another extends it.
func (f *folder) withExpiry(ctx context.Context, op string, o object, fn func(*os.Root, *os.File, time.Time) error) (time.Time, error) {
	return inFolder(ctx, f, op, func(root *os.Root) (until time.Time, _ error) {
		f.expiry.Lock()
		defer f.expiry.Unlock()
		marker, err := root.OpenFile(markerPrefix+f.id, os.O_RDWR, 0)
		if err != nil {
			return until, err
		}
		defer func() { _ = marker.Close() }() // nothing was written
		if err := syscall.Flock(int(marker.Fd()), syscall.LOCK_EX); err != nil {
			return until, err
		}
		file, err := root.OpenFile(o.Name, os.O_RDONLY|syscall.O_NONBLOCK, 0) // NFS refreshes the times of a file that is opened
		if err != nil {
			return until, err
		}
		defer func() { _ = file.Close() }() // nothing was written
		info, err := file.Stat()
		if err != nil {
			return until, err
		}
		if until = info.ModTime(); strings.HasSuffix(o.Name, partialSuffix) {
			until = until.Add(partialLife)
		}
		return until, fn(root, file, until)
	})
}

// lockedUntil returns the zero time, because nothing in a folder is locked.
func (*folder) lockedUntil(context.Context, object) (time.Time, error) { return time.Time{}, nil }

func (f *folder) extend(ctx context.Context, o object, until time.Time) error {
	_, err := f.withExpiry(ctx, "keep "+o.Name+" in", o, func(root *os.Root, file *os.File, has time.Time) error {
		if has.Before(until) {
			return f.setExpiry(root, o.Name, file, until)
		}
		return nil
	})
	return err
}

func (f *folder) removeExpired(ctx context.Context, v listed) (bool, error) {
	now := f.now()
	until, err := f.withExpiry(ctx, "delete "+v.Name+" from", v.object, func(root *os.Root, _ *os.File, until time.Time) error {
		if until.Before(now) {
			return root.Remove(v.Name)
		}
		return nil
	})
	if errors.Is(err, errMissing) {
		return false, nil
	}
	return err == nil && until.Before(now), err
}
