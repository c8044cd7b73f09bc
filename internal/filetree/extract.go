package filetree

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// Options says how files are extracted.
type Options struct {
	Replace bool // replace existing files, but never a directory
	Trust   bool // restore devices, and the setuid and setgid bits of files
	// Note is called for each path that is not restored as it was.
	Note func(path, why string)
}

// Counts says how many entries were restored, and what happened to the others.
type Counts struct {
	Restored  uint64 `json:"restored"`
	Existing  uint64 `json:"existing"`  // something else has that name, and was kept
	Damaged   uint64 `json:"damaged"`   // the node cannot read them
	Untrusted uint64 `json:"untrusted"` // devices that were left out, and files that lost setuid or setgid
	Unowned   uint64 `json:"unowned"`   // restored, but without their owner
}

// Extractor is an admin.TreeSink that writes files to a local path. Each operation is confined to one
// directory by an os.Root. Files get their names when they are complete, and new directories stay
// private until then. Directories that exist already keep their owner and mode.
type Extractor struct {
	Counts

	o      Options
	to     string
	dirs   []directory     // the parent of the destination, then the directories that are being filled
	linked map[string]bool // the paths of restored files that have further hard links
	file   *os.File        // the regular file that is being written, under the name temp
	entry  *adminv1.TreeEntry
	temp   string
}

// directory has no root if it was skipped, and no entry if it existed before.
type directory struct {
	path  string
	root  *os.Root
	self  *os.File // for the system calls that os.Root lacks
	entry *adminv1.TreeEntry
}

// NewExtractor returns an extractor that gives the top of the tree the name to. It must be closed.
func NewExtractor(to string, o Options) (*Extractor, error) {
	to, err := filepath.Abs(to)
	if err != nil {
		return nil, err
	}
	x := &Extractor{o: o, to: to, linked: map[string]bool{}, temp: "redoubt-" + rand.Text() + ".partial"}
	root, err := os.OpenRoot(filepath.Dir(to))
	if err == nil {
		err = x.push(directory{root: root})
	}
	if err != nil {
		return nil, &redoubt.Error{Op: "restore to", Object: to, Err: err, Hint: "the files are created where this command runs; the parent directory must exist"}
	}
	return x, nil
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
	return path.Base(path.Clean("./" + filepath.Base(x.to)))
}

func (x *Extractor) note(count *uint64, name []byte, why string) {
	*count++
	x.o.Note(filepath.Join(x.to, string(name)), why)
}

// failed describes an error of the local file system.
func (x *Extractor) failed(e *adminv1.TreeEntry, err error) error {
	if err == nil {
		return nil
	}
	if errno, ok := errors.AsType[unix.Errno](err); ok {
		err = errno // without the temporary name
	}
	return &redoubt.Error{Op: "restore", Object: strconv.Quote(filepath.Join(x.to, string(e.GetPath()))), Err: err,
		Hint: "the copy is incomplete; fix the cause and repeat it with --force, or write an archive with --tar"}
}

// Begin does nothing.
func (x *Extractor) Begin(*adminv1.TreeHeader) error { return nil }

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
	case exists && isDir && old.IsDir():
		return x.failed(e, x.enter(e, nil))
	case exists && len(x.dirs) == 1 && (isDir || old.IsDir()):
		return &redoubt.Error{Op: "restore to", Object: x.to, Err: fmt.Errorf("a file of another type %w", redoubt.ErrExists), Hint: "choose another name with --to"}
	case exists && (old.IsDir() || !x.o.Replace):
		x.note(&x.Existing, e.GetPath(), "already exists, and was kept")
		return x.skip(e)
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
	return x.push(directory{path: string(e.GetPath()), root: root, entry: attributes})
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
	if err == nil {
		err = x.setAttributes(x.temp, e)
	}
	if err != nil {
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
	if x.Restored++; e.GetLinked() {
		x.linked[string(e.GetPath())] = true
	}
	return nil
}

// setAttributes gives a file of the current directory the owner, mode and time of e.
func (x *Extractor) setAttributes(name string, e *adminv1.TreeEntry) error {
	dir, kind := x.current(), e.GetMode()&unix.S_IFMT
	err := dir.root.Lchown(name, int(e.GetUid()), int(e.GetGid()))
	owned := err == nil && e.GetUid() != 1<<32-1 && e.GetGid() != 1<<32-1 // chown ignores that ID
	if err != nil && !errors.Is(err, unix.EPERM) && !errors.Is(err, unix.EINVAL) {
		return err
	}
	if !owned {
		x.Unowned++
	}
	mode := fs.FileMode(e.GetMode()).Perm()
	for bit, flag := range map[uint32]fs.FileMode{unix.S_ISUID: fs.ModeSetuid, unix.S_ISGID: fs.ModeSetgid, unix.S_ISVTX: fs.ModeSticky} {
		if e.GetMode()&bit != 0 {
			mode |= flag
		}
	}
	if privileged := mode & (fs.ModeSetuid | fs.ModeSetgid); privileged != 0 && kind != unix.S_IFDIR && (!x.o.Trust || !owned) {
		mode &^= privileged
		x.note(&x.Untrusted, e.GetPath(), "was restored without its setuid and setgid bits")
	}
	if kind != unix.S_IFLNK {
		if err := dir.root.Chmod(name, mode); err != nil {
			return err
		}
	}
	t := unix.Timespec{Sec: e.GetModified().GetSeconds(), Nsec: int64(min(e.GetModified().GetNanos(), 999_999_999))}
	return unix.UtimesNanoAt(int(dir.self.Fd()), name, []unix.Timespec{t, t}, unix.AT_SYMLINK_NOFOLLOW)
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
	if err == nil && x.o.Replace { // a power cut must not leave an empty file in place of the old one
		err = x.file.Sync()
	}
	err, x.file = errors.Join(err, x.file.Close()), nil
	if err == nil {
		err = x.setAttributes(x.temp, x.entry)
	}
	if err == nil {
		err = x.publish(x.entry)
	}
	return x.failed(x.entry, err)
}

// finishUpTo completes the current file, and the open directories below the given one.
func (x *Extractor) finishUpTo(dir string) error {
	err := x.finishFile()
	for err == nil && len(x.dirs) > 1 && x.current().path != dir {
		if d := x.current(); d.path == "." { // the destination may be a mount point
			err = x.failed(nil, unix.Syncfs(int(d.self.Fd())))
		}
		err = errors.Join(err, x.leave())
	}
	return err
}

// leave closes the current directory, and sets its attributes if it is new.
func (x *Extractor) leave() (err error) {
	d := x.current()
	x.dirs = x.dirs[:len(x.dirs)-1]
	if d.entry != nil {
		x.Restored++
		err = x.failed(d.entry, x.setAttributes(x.name(d.entry), d.entry))
	}
	return errors.Join(err, d.close())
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
// get their owners and modes, because a second attempt would keep those that it finds.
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
