package filetree

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// PathOf returns a path that leads to an open file, whatever happens to its name. If that file is a
// symbolic link, system calls act on the link itself.
func PathOf(f *os.File) string { return fmt.Sprint("/proc/self/fd/", f.Fd()) }

var (
	errReplaced = errors.New("another program has replaced it during the restore")
	errNoModes  = errors.New("the file system ignores permissions, so more people could access the copy than the original")
)

// setAttributes gives f, which is in the current directory, the owner, permissions, extended
// attributes and time of e. No step gives anyone more access than e does.
func (x *Extractor) setAttributes(f *os.File, e *adminv1.TreeEntry) error {
	name := PathOf(f)
	if err := unix.Chown(name, int(e.GetUid()), int(e.GetGid())); err != nil && !errors.Is(err, unix.EPERM) && !errors.Is(err, unix.EINVAL) {
		return err
	}
	for _, a := range e.GetAttributes() { // after chown, which removes capabilities
		switch key := string(a.GetName()); {
		case key == accessACL || key == defaultACL:
		case x.allows(key):
			x.setExtended(name, e, a)
		case key != "security.selinux": // every file has one, and the local policy chooses another
			x.note(&x.Untrusted, e.GetPath(), fmt.Sprintf("was restored without its attribute %q", key))
		}
	}
	if err := x.setPermissions(name, e); err != nil {
		return err
	}
	t := unix.Timespec{Sec: e.GetModified().GetSeconds(), Nsec: int64(min(e.GetModified().GetNanos(), 999_999_999))}
	return unix.UtimesNano(name, []unix.Timespec{t, t})
}

func (x *Extractor) allows(attribute string) bool {
	label := strings.HasPrefix(attribute, "security.") && attribute != "security.capability"
	return x.o.Trust || strings.HasPrefix(attribute, "user.") || label && x.o.InPlace
}

// LosesPrivileges reports whether e is a file that would be restored without its setuid bit, setgid bit or capabilities.
func (o Options) LosesPrivileges(e *adminv1.TreeEntry) bool {
	privileged := e.GetMode()&(unix.S_ISUID|unix.S_ISGID) != 0 ||
		slices.ContainsFunc(e.GetAttributes(), func(a *adminv1.TreeAttribute) bool { return string(a.GetName()) == "security.capability" })
	return privileged && !o.Trust && e.GetMode()&unix.S_IFMT == unix.S_IFREG
}

func (x *Extractor) setExtended(name string, e *adminv1.TreeEntry, a *adminv1.TreeAttribute) {
	if err := unix.Setxattr(name, string(a.GetName()), a.GetValue(), 0); err != nil {
		what := map[string]string{accessACL: "ACL", defaultACL: "default ACL"}[string(a.GetName())]
		x.note(&x.Reduced, e.GetPath(), fmt.Sprintf("was restored without its %s: %v", cmp.Or(what, fmt.Sprintf("attribute %q", a.GetName())), err))
	}
}

// setPermissions first sets a mode that is safe without the ACL. Setting the ACL then completes it.
func (x *Extractor) setPermissions(name string, e *adminv1.TreeEntry) error {
	var is unix.Stat_t
	if err := unix.Stat(name, &is); err != nil {
		return err
	}
	kind, owned := e.GetMode()&unix.S_IFMT, is.Uid == e.GetUid() && is.Gid == e.GetGid()
	if !owned {
		x.Unowned++
	}
	if kind == unix.S_IFLNK {
		return nil
	}
	mode, why := modeWithoutACL(e), x.current().private
	if why != "" {
		mode &^= 0o077
	} else if is.Gid != e.GetGid() { // anyone may have moved into or out of the file's group
		both := mode & (mode >> 3) & 7
		mode, why = mode&^0o077|both<<3|both, "its group could not be set"
	}
	if why != "" && (mode != e.GetMode()&0o7777 || aclOf(e) != nil) {
		x.note(&x.Reduced, e.GetPath(), "was restored with fewer permissions and no ACL, because "+why)
	}
	if privileged := mode & (unix.S_ISUID | unix.S_ISGID); privileged != 0 && kind != unix.S_IFDIR && (!x.o.Trust || !owned) {
		mode &^= privileged
		x.note(&x.Untrusted, e.GetPath(), "was restored without its setuid and setgid bits")
	}
	for _, inherited := range []string{accessACL, defaultACL} { // chmod would put its entries into effect
		if size, _ := unix.Getxattr(name, inherited, nil); size > 0 {
			if err := unix.Removexattr(name, inherited); err != nil {
				return err
			}
		}
	}
	if err := cmp.Or(unix.Chmod(name, mode), unix.Stat(name, &is)); err != nil {
		return err
	}
	if is.Mode&0o066&^mode != 0 {
		return errNoModes
	}
	for _, a := range e.GetAttributes() {
		if key := string(a.GetName()); why == "" && (key == accessACL || key == defaultACL) {
			x.setExtended(name, e, a)
		}
	}
	return nil
}

// AdmitsMore reports whether someone may be able to enter an existing directory who could not enter e.
func AdmitsMore(dir *os.File, e *adminv1.TreeEntry) bool {
	const enter = 0o011
	var is unix.Stat_t
	if unix.Fstat(int(dir.Fd()), &is) != nil {
		return true
	}
	if modeWithoutACL(e)&enter == enter {
		return false
	}
	if !slices.Contains([]uint32{e.GetUid(), 0, uint32(os.Geteuid())}, is.Uid) {
		return true
	}
	if is.Mode&enter == 0 {
		return false
	}
	acl := make([]byte, 64<<10)
	size, _ := unix.Fgetxattr(int(dir.Fd()), accessACL, acl) // it fails if there is none
	return is.Gid != e.GetGid() || is.Mode&enter&^e.GetMode() != 0 || !bytes.Equal(acl[:max(size, 0)], aclOf(e))
}
