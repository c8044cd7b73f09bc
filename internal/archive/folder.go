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
	helper *Helper    // may be nil
	expiry sync.Mutex // avoids waiting for the marker's lock, which is slow on NFS
}

type folderAction int

const (
	prepareFolder folderAction = iota
	checkFolder
	searchFolder
	listFiles
	writeFile
	readFile
	readExpiry
	extendFile
	removeExpiredFile
)

// A folderRequest describes an access to the folder, so that a Helper can make it.
type folderRequest struct {
	Action     folderAction
	Op         string // for errors
	ID         string // of the folder
	AwaitMount bool   // a missing folder is expected to return
	Name       string // of a file, or the prefix of a listing
	Data       []byte
	Off, Size  int64
	Time       time.Time // the new expiry time, or the present time for a removal
}

type folderResult struct {
	ID    string
	Data  []byte
	Files []folderFile
	URLs  []string
	Until time.Time
	Skew  time.Duration
}

type folderFile struct {
	Name, Tag string
	Size      int64
}

// call executes a request with retries. If ctx ends first, the request is left running, because
// a call to an unreachable NFS server cannot be interrupted.
func (f *folder) call(ctx context.Context, q folderRequest) (folderResult, error) {
	var result folderResult
	done := make(chan error, 1)
	q.ID, q.AwaitMount = f.id, f.id != "" || f.retrying != nil
	go func() {
		done <- f.do(ctx, q.Op, "", func() (err error) {
			if f.helper != nil {
				result, err = f.helper.execute(f, q)
			} else {
				result, err = f.execute(q)
			}
			return err
		})
	}()
	select {
	case err := <-done:
		return result, err
	case <-ctx.Done():
		return folderResult{}, ctx.Err()
	}
}

// execute makes one attempt. All access to the file system starts here.
func (f *folder) execute(q folderRequest) (r folderResult, err error) {
	root, err := os.OpenRoot(f.url + "/") // the slash prevents opening anything but a directory
	if err == nil {
		defer func() { _ = root.Close() }() // nothing is buffered
		if q.ID != "" {
			_, err = root.Lstat(markerPrefix + q.ID)
		}
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		err = errNotMounted
	}
	if err != nil {
		return r, f.explainFile(q, err)
	}
	switch q.Action {
	case prepareFolder:
		r.ID, err = f.prepare(root)
	case checkFolder:
		r.Skew, err = readClock(root, q.ID)
	case searchFolder:
		r.URLs = f.search(root)
	case listFiles:
		if q.ID != "" {
			r.Skew, err = readClock(root, q.ID)
		}
		if err == nil {
			r.Files, err = filesUnder(root, q.Name)
		}
	case writeFile:
		err = f.write(root, q.Name, q.Data, q.Time)
	case readFile:
		r.Data, err = readRange(root, q)
	case readExpiry, extendFile, removeExpiredFile:
		r.Until, err = f.useExpiry(root, q)
	}
	return r, f.explainFile(q, err)
}

func (f *folder) explainFile(q folderRequest, err error) error {
	if _, explained := errors.AsType[*redoubt.Error](err); explained || err == nil {
		return err
	}
	condition, hint := redoubt.ErrUnavailable, "check the folder's file system"
	switch {
	case errors.Is(err, errNotMounted):
		hint = "check that the folder exists and is mounted; every node must see the same folder at this path, and the service cannot see /tmp or /home; " +
			"to replace a folder that is lost, first run redoubt archive remove"
		if !q.AwaitMount { // probably a wrong path, so nobody should wait
			condition = redoubt.ErrNotFound
		}
	case errors.Is(err, fs.ErrNotExist):
		condition, hint = errMissing, missingHint
	case errors.Is(err, io.EOF):
		condition, hint = errDamaged, missingHint
	case redoubt.IsExhausted(err) && !errors.Is(err, redoubt.ErrFailed):
		hint = redoubt.Hint(err)
	case vfs.IsNoSpace(err):
		condition, hint = ErrFull, fullHint
	case errors.Is(err, fs.ErrPermission), errors.Is(err, syscall.EROFS):
		condition, hint = redoubt.ErrDenied, `check the folder's owner; on nodes, it must be the daemon's user, with the same user ID everywhere, and the folder needs a ReadWritePaths line in "systemctl edit redoubtd"`
	case errors.Is(err, redoubt.ErrFailed):
		condition = redoubt.ErrFailed
	}
	return &redoubt.Error{Op: q.Op, Object: f.url, Err: redoubt.NewRemoteError(err.Error(), condition), Hint: hint}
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
	r, err := f.call(ctx, folderRequest{Action: prepareFolder, Op: "set up"})
	f.id = r.ID
	return f.id, err
}

func (f *folder) prepare(root *os.Root) (string, error) {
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
}

// CheckFolder fails unless this computer sees the folder that Prepare has marked. For S3 it does nothing.
func (b *Bucket) CheckFolder(ctx context.Context) (err error) {
	if f, ok := b.backend.(*folder); ok {
		once := &folder{endpoint: &endpoint{url: f.url}, id: f.id, helper: f.helper}
		var r folderResult
		if r, err = once.call(ctx, folderRequest{Action: checkFolder, Op: "open"}); err == nil {
			f.skew.Store(int64(r.Skew))
		}
	}
	return err
}

// readClock touches the marker to learn whether this computer's clock is ahead of a file server's.
// Such a clock would expire objects early.
func readClock(root *os.Root, id string) (skew time.Duration, _ error) {
	marker, err := root.OpenFile(markerPrefix+id, os.O_WRONLY, 0)
	if err != nil {
		return 0, err
	}
	touchErr := unix.Futimes(int(marker.Fd()), nil) // without a time, the server uses its own
	info, err := marker.Stat()
	if err = cmp.Or(touchErr, err, marker.Close()); err == nil {
		skew = min(0, time.Until(info.ModTime()))
	}
	return skew, err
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
	_, err := f.call(ctx, folderRequest{Action: writeFile, Op: "write " + name + " to", Name: name, Data: data, Time: until})
	return object{name, noVersion, fileTag(until)}, err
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
	r, err := f.call(ctx, folderRequest{Action: readFile, Op: "read " + o.Name + " from", Name: o.Name, Off: off, Size: size})
	return r.Data, err
}

func readRange(root *os.Root, q folderRequest) ([]byte, error) {
	file, err := root.OpenFile(q.Name, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a pipe would block
	if err != nil {
		if _, absent := root.Stat(keyPrefix); q.ID == "" && absent != nil {
			err = errNotMounted
		}
		return nil, err
	}
	defer func() { _ = file.Close() }() // it was only read
	data := make([]byte, q.Size)
	_, err = file.ReadAt(data, q.Off)
	return data, err
}

func (f *folder) list(ctx context.Context, prefix string, fn func(listed) error) error {
	r, err := f.call(ctx, folderRequest{Action: listFiles, Op: "list", Name: prefix})
	if err != nil {
		return err
	}
	f.skew.Store(int64(r.Skew))
	for _, file := range r.Files {
		if err := fn(listed{object: object{file.Name, noVersion, file.Tag}, size: file.Size}); err != nil {
			return err
		}
	}
	return nil
}

func filesUnder(root *os.Root, prefix string) (all []folderFile, _ error) {
	err := fs.WalkDir(root.FS(), path.Dir(prefix), func(name string, e fs.DirEntry, err error) error {
		wanted := strings.HasPrefix(name, prefix) && objectName.MatchString(name)
		if err == nil && wanted && e.Type().IsRegular() {
			var info fs.FileInfo
			if info, err = e.Info(); err == nil {
				all = append(all, folderFile{name, fileTag(info.ModTime()), info.Size()})
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
	return all, err
}

// useExpiry returns the time when a file expires, and extends or removes the file as requested. The lock
// on the marker keeps one node from deleting a file while another extends it.
func (f *folder) useExpiry(root *os.Root, q folderRequest) (until time.Time, _ error) {
	f.expiry.Lock()
	defer f.expiry.Unlock()
	marker, err := root.OpenFile(markerPrefix+q.ID, os.O_RDWR, 0)
	if err != nil {
		return until, err
	}
	defer func() { _ = marker.Close() }() // nothing was written
	if err := syscall.Flock(int(marker.Fd()), syscall.LOCK_EX); err != nil {
		return until, err
	}
	file, err := root.OpenFile(q.Name, os.O_RDONLY|syscall.O_NONBLOCK, 0) // NFS refreshes the times of a file that is opened
	if err != nil {
		return until, err
	}
	defer func() { _ = file.Close() }() // nothing was written
	info, err := file.Stat()
	if err != nil {
		return until, err
	}
	if until = info.ModTime(); strings.HasSuffix(q.Name, partialSuffix) {
		until = until.Add(partialLife)
	}
	switch {
	case q.Action == extendFile && until.Before(q.Time):
		err = f.setExpiry(root, q.Name, file, q.Time)
	case q.Action == removeExpiredFile && until.Before(q.Time):
		err = root.Remove(q.Name)
	}
	return until, err
}

// lockedUntil returns the zero time, because nothing in a folder is locked.
func (*folder) lockedUntil(context.Context, object) (time.Time, error) { return time.Time{}, nil }

func (f *folder) extend(ctx context.Context, o object, until time.Time) error {
	_, err := f.call(ctx, folderRequest{Action: extendFile, Op: "keep " + o.Name + " in", Name: o.Name, Time: until})
	return err
}

func (f *folder) removeExpired(ctx context.Context, v listed) (bool, error) {
	now := f.now()
	r, err := f.call(ctx, folderRequest{Action: removeExpiredFile, Op: "delete " + v.Name + " from", Name: v.Name, Time: now})
	if errors.Is(err, errMissing) {
		return false, nil
	}
	return err == nil && r.Until.Before(now), err
}
