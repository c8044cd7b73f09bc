package libvirt

import (
	"encoding/binary"
	"errors"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
)

// Admit lets QEMU use a socket of this process, and pass through its folders from runDir on.
// group is the name or number of a group that QEMU runs in; "" is the distribution's, if the
// host has one. It does not ask libvirt, which starts later at boot.
func Admit(group, runDir, socket string) error {
	return admit(group, runDir, socket, unix.R_OK|unix.W_OK)
}

// AdmitToDir is Admit for a directory in which QEMU creates a socket.
func AdmitToDir(group, runDir, dir string) error {
	return admit(group, runDir, dir, unix.W_OK|unix.X_OK)
}

func admit(group, runDir, path string, rights uint16) error {
	gid, err := groupID(group)
	if err != nil && group == "" {
		return nil
	}
	if err == nil {
		err = allow(path, gid, rights)
	}
	for dir := filepath.Dir(path); err == nil && dir != "/" && strings.HasPrefix(dir, filepath.Clean(runDir)); dir = filepath.Dir(dir) {
		err = allow(dir, gid, unix.X_OK)
	}
	if err != nil {
		return &redoubt.Error{Op: "give QEMU access to", Object: path, Err: err, Hint: "set libvirt.group to the group that QEMU runs in (see group in /etc/libvirt/qemu.conf)"}
	}
	return nil
}

func groupID(name string) (int, error) {
	if name == "" {
		if gid, err := groupID("libvirt-qemu"); err == nil {
			return gid, nil
		}
		name = "qemu"
	}
	if gid, err := strconv.ParseUint(name, 10, 31); err == nil {
		return int(gid), nil
	}
	g, err := user.LookupGroup(name)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(g.Gid)
}

// allow gives a group rights by an access control list: unlike a change of the file's group that
// needs no capability, and systemd does not undo it at a reload.
func allow(path string, gid int, rights uint16) error {
	st, err := os.Stat(path)
	if err != nil {
		return err
	}
	mode := uint16(st.Mode().Perm())
	if mode&rights == rights {
		return nil // all may
	}
	// See linux/posix_acl_xattr.h.
	const version, owner, ownGroup, group, mask, others = 2, 0x01, 0x04, 0x08, 0x10, 0x20
	acl, err := binary.Append([]byte{version, 0, 0, 0}, binary.LittleEndian, []struct {
		Tag, Rights uint16
		ID          uint32
	}{{owner, mode >> 6, 0}, {ownGroup, mode >> 3 & 7 &^ rights, 0}, {group, rights, uint32(gid)}, {mask, mode>>3&7 | rights, 0}, {others, mode & 7, 0}})
	if err == nil {
		err = unix.Setxattr(path, "system.posix_acl_access", acl, 0)
	}
	if !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	if err := os.Chown(path, -1, gid); err != nil {
		return err
	}
	return os.Chmod(path, os.FileMode(mode&0o707|rights<<3))
}
