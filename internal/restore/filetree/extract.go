package filetree

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// Options says how files are extracted.
type Options struct {
	Replace bool // replace existing files, and restore the owners and modes of existing directories
	Trust   bool // restore devices, the setuid and setgid bits of files, and privileged extended attributes
	// InPlace means that the files return to the volume that they came from. They keep their SELinux
	// labels, and other mounts and privileged programs are left alone.
	InPlace bool
}

// Counts says how many entries were restored, and what happened to the others.
type Counts struct {
	Restored  uint64 `json:"restored"`
	Existing  uint64 `json:"existing"`  // something else has that name, and was kept
	Damaged   uint64 `json:"damaged"`   // the node cannot read them
	Untrusted uint64 `json:"untrusted"` // devices that were left out, and files that lost setuid, setgid or a privileged attribute
	Unowned   uint64 `json:"unowned"`   // restored, but without their owner
	Reduced   uint64 `json:"reduced"`   // permissions, ACLs or extended attributes that could not be kept
}

// Extractor is an admin.TreeSink that writes files to a local path. Each operation is confined to one
// directory by an os.Root. Files get their names when they are complete, and new directories stay
// private until then. Directories that exist already keep their owner and mode, unless Replace is set.
type Extractor struct {
	Counts
	Size uint64 // of the restored files

	o       Options
	to      string
	top     string // the name of the tree in dirs[0]
	notes   []string
	tooLong uint64          // of the damaged paths
	dirs    []directory     // the parent of the destination, then the directories that are being filled
	linked  map[string]bool // the paths of restored files that have further hard links
	file    *os.File        // the regular file that is being written, under the name temp
	entry   *adminv1.TreeEntry
	temp    string
}

// directory has no root if it was skipped, and no entry if it keeps its owner and mode.
type directory struct {
	path  string
	root  *os.Root
	self  *os.File // for the system calls that os.Root lacks
	entry *adminv1.TreeEntry
	// existed means that the directory is not new, so the restore continues if its attributes cannot be set.
	existed bool
	// private says why only their owners may access the files that are restored here. It is usually empty.
	private string
}

// OpenParent opens the directory of a destination, and returns the name in it.
func OpenParent(to string) (dir *os.File, name string, err error) {
	if to, err = filepath.Abs(to); err != nil {
		return nil, "", err
	}
	if dir, err = os.OpenFile(filepath.Dir(to), unix.O_PATH|unix.O_DIRECTORY, 0); err != nil {
		return nil, "", &redoubt.Error{Op: "restore to", Object: to, Err: err, Hint: "the files are created where this command runs; the parent directory must exist"}
	}
	return dir, path.Clean("./" + filepath.Base(to)), nil
}

// NewExtractorIn returns an extractor that gives the top of the tree a name in dir. It must be closed.
func NewExtractorIn(dir *os.File, name string, o Options) (*Extractor, error) {
	x := &Extractor{o: o, to: filepath.Join(dir.Name(), name), top: name, linked: map[string]bool{}, temp: "redoubt-" + rand.Text() + ".partial"}
	root, err := os.OpenRoot(PathOf(dir))
	if err != nil {
		return nil, err
	}
	return x, x.push(directory{root: root})
}

func (x *Extractor) push(d directory) (err error) {
	if d.self, err = d.root.Open("."); err != nil {
		return errors.Join(err, d.root.Close())
	}
	x.dirs = append(x.dirs, d)
	return nil
}

func (x *Extractor) current() directory { return x.dirs[len(x.dirs)-1] }

// name returns the name of an entry in its directory.
func (x *Extractor) name(e *adminv1.TreeEntry) string {
	if string(e.GetPath()) != "." {
		return path.Base(string(e.GetPath()))
	}
	return x.top
}

func (x *Extractor) note(count *uint64, name []byte, why string) {
	const maxNotes = 100
	if *count++; len(x.notes) < maxNotes {
		x.notes = append(x.notes, fmt.Sprintf("%q %s", filepath.Join(x.to, string(name)), strings.Join(strings.Fields(why), " ")))
	}
}

// Notes describes the first paths that were not restored as they were.
func (x *Extractor) Notes() []string {
	if unnamed := x.Existing + x.Damaged + x.Untrusted + x.Reduced - uint64(len(x.notes)); unnamed > 0 {
		return append(x.notes, fmt.Sprintf("%d more files were not restored as they were", unnamed))
	}
	return x.notes
}

const longPathHint = "to copy files whose paths are too long, run `redoubt failover test` and mount the disk"

// Incomplete returns an error if files were unreadable, or were left out because their names are taken.
func (x *Extractor) Incomplete() error {
	incomplete := func(text string, count uint64, condition error, hint string) error {
		return &redoubt.Error{Op: "restore to", Object: x.to, Hint: hint,
			Err: redoubt.NewRemoteError(fmt.Sprintf("%d entries were restored, but not %d that %s", x.Restored, count, text), condition)}
	}
	switch {
	case x.Damaged > x.tooLong:
		return incomplete("cannot be read", x.Damaged, redoubt.ErrCorrupt, "try an earlier recovery point for these files")
	case x.Damaged > 0:
		return incomplete("cannot be read", x.Damaged, redoubt.ErrCorrupt, longPathHint)
	case x.Existing > 0 && x.o.Replace:
		return incomplete("already exist", x.Existing, redoubt.ErrExists, "the warnings say why each was kept")
	case x.Existing > 0:
		return incomplete("already exist", x.Existing, redoubt.ErrExists, "choose another directory with --to, or add --force to replace files")
	}
	return nil
}

// WithoutPath removes the path from the error of a system call, because that may be temporary or in /proc.
func WithoutPath(err error) error {
	if errno, ok := errors.AsType[unix.Errno](err); ok {
		return errno
	}
	return err
}

// failed describes an error of the local file system.
func (x *Extractor) failed(e *adminv1.TreeEntry, err error) error {
	if err == nil {
		return nil
	}
	return &redoubt.Error{Op: "restore", Object: strconv.Quote(filepath.Join(x.to, string(e.GetPath()))), Err: WithoutPath(err),
		Hint: "the copy is incomplete; fix the cause and repeat it with --force, or write an archive with `redoubt files get --tar`"}
}

// Begin does nothing.
func (*Extractor) Begin(*adminv1.TreeHeader) error { return nil }

// Entry finishes what precedes e, and creates e.
func (x *Extractor) Entry(e *adminv1.TreeEntry) error {
	if err := x.finishUpTo(path.Dir(string(e.GetPath()))); err != nil {
		return err
	}
	isDir, parent := e.GetMode()&unix.S_IFMT == unix.S_IFDIR, x.current().root
	if parent == nil {
		return x.skip(e)
	}
	old, err := parent.Lstat(x.name(e))
	exists := err == nil
	switch {
	case !exists && !errors.Is(err, fs.ErrNotExist):
		return x.failed(e, err)
	case exists && x.o.InPlace && isMountPoint(x.current().self, x.name(e)):
		x.note(&x.Existing, e.GetPath(), "is a mount point, and was left alone")
		return x.skip(e)
	case exists && isDir && old.IsDir():
		return x.failed(e, x.enter(e, nil))
	case exists && len(x.dirs) == 1 && (isDir || old.IsDir()):
		return &redoubt.Error{Op: "restore to", Object: x.to, Err: fmt.Errorf("a file of another type %w", redoubt.ErrExists), Hint: "choose another name with --to"}
	case exists && (old.IsDir() || !x.o.Replace):
		x.note(&x.Existing, e.GetPath(), "already exists, and was kept")
		return x.skip(e)
	case exists && x.o.InPlace && x.o.LosesPrivileges(e):
		x.note(&x.Existing, e.GetPath(), "is a privileged program, and was kept; to replace it, add --trust")
		return nil
	case !isDir:
		return x.failed(e, x.create(e))
	case exists:
		if err := parent.Remove(x.name(e)); err != nil {
			return x.failed(e, err)
		}
	}
	if err := parent.Mkdir(x.name(e), 0o700); err != nil {
		return x.failed(e, err)
	}
	return x.failed(e, x.enter(e, e))
}

// isMountPoint reports whether name belongs to another mount than its directory.
func isMountPoint(dir *os.File, name string) bool {
	var is unix.Statx_t
	err := unix.Statx(int(dir.Fd()), name, unix.AT_SYMLINK_NOFOLLOW|unix.AT_NO_AUTOMOUNT, 0, &is)
	return err == nil && name != "." && is.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0
}

// skip leaves out an entry, and everything in it.
func (x *Extractor) skip(e *adminv1.TreeEntry) error {
	if e.GetMode()&unix.S_IFMT == unix.S_IFDIR {
		x.dirs = append(x.dirs, directory{path: string(e.GetPath())})
	}
	return nil
}

func (x *Extractor) enter(e, attributes *adminv1.TreeEntry) error {
	root, err := x.current().root.OpenRoot(x.name(e))
	if err != nil {
		return err
	}
	parent := x.current()
	if err := x.push(directory{path: string(e.GetPath()), root: root}); err != nil {
		return err
	}
	d := &x.dirs[len(x.dirs)-1]
	named, err := parent.root.Lstat(x.name(e))
	if opened, _ := d.self.Stat(); err != nil || !os.SameFile(named, opened) { // OpenRoot follows links
		return errReplaced
	}
	if content, _ := d.self.Readdirnames(1); attributes != nil && len(content) > 0 { // a new directory is empty
		return errReplaced
	}
	if d.existed = attributes == nil; d.existed && x.resets(parent, e) && x.takeBack(d.self, e) {
		attributes = e
	}
	if d.entry = attributes; attributes == nil && (parent.private != "" || AdmitsMore(d.self, e)) {
		d.private = cmp.Or(parent.private, "its directory exists, and is open to more people than the original was")
	}
	return nil
}

// resets reports whether an existing directory in parent gets the attributes of e. A directory that the
// user has named as the destination, such as /tmp, does not. Nor does one that would have to become private.
func (x *Extractor) resets(parent directory, e *adminv1.TreeEntry) bool {
	named := string(e.GetPath()) == "." && !x.o.InPlace
	return x.o.Replace && !named && parent.private == "" && !isMountPoint(parent.self, x.name(e))
}

// takeBack gives an existing directory the owner of e, and shuts out those whom e does not admit,
// before files are restored into it. The exact permissions follow in leave.
func (x *Extractor) takeBack(dir *os.File, e *adminv1.TreeEntry) bool {
	open := AdmitsMore(dir, e)
	err := dir.Chown(int(e.GetUid()), int(e.GetGid()))
	if errors.Is(err, unix.EPERM) && os.Geteuid() != 0 {
		x.Unowned++
		return false
	}
	if err == nil && open {
		err = x.setPermissions(PathOf(dir), &adminv1.TreeEntry{Path: e.GetPath(), Mode: unix.S_IFDIR | modeWithoutACL(e) | 0o700, Uid: e.GetUid(), Gid: e.GetGid()})
	}
	if err != nil {
		x.notReset(e, err)
	}
	return err == nil
}

func (x *Extractor) notReset(e *adminv1.TreeEntry, err error) {
	x.note(&x.Reduced, e.GetPath(), "did not get its owner and mode back: "+WithoutPath(err).Error())
}

// create makes anything but a directory.
func (x *Extractor) create(e *adminv1.TreeEntry) (err error) {
	dir, link := x.current(), string(e.GetHardLink())
	switch kind := e.GetMode() & unix.S_IFMT; {
	case (kind == unix.S_IFCHR || kind == unix.S_IFBLK) && !x.o.Trust:
		x.note(&x.Untrusted, e.GetPath(), "is a device, and was left out")
		return nil
	case link != "" && !x.linked[link]:
		x.note(&x.Existing, e.GetPath(), "is a hard link to a file that was not restored, and was left out")
		return nil
	case link != "":
		if dir.private != "" && e.GetMode()&0o077 != 0 && path.Dir(link) != dir.path {
			x.note(&x.Existing, e.GetPath(), "is a hard link, and was left out because "+dir.private)
			return nil
		}
		if err := x.dirs[1].root.Link(link, path.Join(dir.path, x.temp)); err != nil {
			return err
		}
		return x.publish(e)
	case kind == unix.S_IFREG:
		x.entry = e
		x.file, err = dir.root.OpenFile(x.temp, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		return err
	case kind == unix.S_IFLNK:
		err = dir.root.Symlink(string(e.GetTarget()), x.temp)
	default:
		err = unix.Mknodat(int(dir.self.Fd()), x.temp, kind|0o600, int(unix.Mkdev(e.GetMajor(), e.GetMinor())))
	}
	if err != nil {
		return err
	}
	fd, err := unix.Openat(int(dir.self.Fd()), x.temp, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	f := os.NewFile(uintptr(fd), x.temp)
	defer f.Close()
	if is := new(unix.Stat_t); unix.Fstat(fd, is) != nil || (is.Mode^e.GetMode())&unix.S_IFMT != 0 || is.Nlink > 1 {
		return errReplaced
	}
	if err := x.setAttributes(f, e); err != nil {
		return err
	}
	return x.publish(e)
}

// publish gives the temporary file the name of e.
func (x *Extractor) publish(e *adminv1.TreeEntry) error {
	dir := x.current()
	err := error(unix.EINVAL)
	if fd := int(dir.self.Fd()); !x.o.Replace {
		err = unix.Renameat2(fd, x.temp, fd, x.name(e), unix.RENAME_NOREPLACE)
	}
	if errors.Is(err, unix.EINVAL) { // NFS lacks that flag, but Entry has looked for the name
		err = dir.root.Rename(x.temp, x.name(e))
	}
	if err != nil {
		return err
	}
	x.Size += e.GetSize()
	if x.Restored++; e.GetLinked() {
		x.linked[string(e.GetPath())] = true
	}
	return nil
}

// Data writes content of the current file, unless that was skipped.
func (x *Extractor) Data(off uint64, b []byte) (err error) {
	if x.file != nil {
		_, err = x.file.WriteAt(b, int64(off))
	}
	return x.failed(x.entry, err)
}

// Damage notes the path, and discards the current file if that is the damaged one.
func (x *Extractor) Damage(d *adminv1.TreeDamage) error {
	x.note(&x.Damaged, d.GetPath(), "cannot be read: "+d.GetProblem())
	if d.GetTooLong() {
		x.tooLong++
	}
	if x.file == nil || string(x.entry.GetPath()) != string(d.GetPath()) {
		return nil
	}
	err := errors.Join(x.file.Close(), x.current().root.Remove(x.temp))
	x.file = nil
	return x.failed(x.entry, err)
}

func (x *Extractor) finishFile() error {
	if x.file == nil {
		return nil
	}
	err := x.file.Truncate(int64(x.entry.GetSize()))
	if err == nil {
		err = x.setAttributes(x.file, x.entry)
	}
	if err == nil && x.o.Replace { // a power cut must not leave an empty file in place of the old one
		err = x.file.Sync()
	}
	err, x.file = errors.Join(err, x.file.Close()), nil
	if err == nil {
		err = x.publish(x.entry)
	}
	return x.failed(x.entry, err)
}

// finishUpTo completes the current file, and the open directories below the given one.
func (x *Extractor) finishUpTo(dir string) error {
	err := x.finishFile()
	for err == nil && len(x.dirs) > 1 && x.current().path != dir {
		if d := x.current(); d.path == "." && d.root != nil { // the destination may be a mount point
			err = x.failed(nil, unix.Syncfs(int(d.self.Fd())))
		}
		err = errors.Join(err, x.leave())
	}
	return err
}

// leave closes the current directory, and sets its attributes unless it keeps them.
func (x *Extractor) leave() (err error) {
	d := x.current()
	x.dirs = x.dirs[:len(x.dirs)-1]
	if d.entry != nil {
		x.Restored++
		if err = x.setAttributes(d.self, d.entry); err != nil && d.existed {
			x.notReset(d.entry, err)
			err = nil
		}
	}
	return errors.Join(x.failed(d.entry, err), d.close())
}

// End completes the tree and makes it durable.
func (x *Extractor) End() error {
	if err := x.finishUpTo(""); err != nil {
		return err
	}
	return x.failed(nil, unix.Syncfs(int(x.current().self.Fd())))
}

func (d directory) close() error {
	if d.root == nil {
		return nil
	}
	return errors.Join(d.self.Close(), d.root.Close())
}

// Close removes the file that was being written, if the tree is incomplete. The unfinished directories
// get their owners and modes, because a second attempt may keep those that it finds.
func (x *Extractor) Close() (err error) {
	if x.file != nil {
		err = x.file.Close()
	}
	if root := x.current().root; root != nil {
		_ = root.Remove(x.temp) // it usually does not exist
	}
	for len(x.dirs) > 0 {
		err = errors.Join(err, x.leave())
	}
	return err
}
