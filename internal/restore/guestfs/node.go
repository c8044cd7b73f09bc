package guestfs

import (
	"fmt"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
)

// Node is a file of any type, in any file system.
type Node interface {
	Info() Info
	// Child returns the entry of a directory that has the given name.
	Child(name string) (Node, error)
	// List returns up to limit entries of a directory whose names sort after the given one, in
	// order. An entry that cannot be read is listed with a Problem.
	List(after string, limit int) (entries []Node, more bool, err error)
	// EachData calls fn with the content of a regular file by rising offset, leaving out holes.
	// fn must not keep data, which may be empty while a long hole is being skipped.
	EachData(fn func(off uint64, data []byte) error) error
	// Attributes returns the extended attributes, including ACLs.
	Attributes() ([]Attribute, error)
}

// The types of files that can be opened, as Info.Type returns them.
const (
	Regular   = unix.S_IFREG
	Directory = unix.S_IFDIR
	Symlink   = unix.S_IFLNK
)

// Info describes a Node.
type Info struct {
	Name              string
	Mode              uint32 // the type and permission bits, as in stat(2)
	UID, GID          uint32
	Size              int64
	Modified, Changed time.Time
	ID                FileID
	Links             uint32
	Major, Minor      uint32 // of a device
	Target            string // of a symbolic link
	Sparse            bool   // the file occupies less space than its size
	NoAttributes      bool   // the file is known to have no extended attributes

	Volume bool   // the entry is an LVM volume, not a file
	Format string // of a volume, as Volume.Format names it

	Problem string // why the entry cannot be read
}

// FileID is the same for all hard links of a file.
type FileID struct{ Device, Inode uint64 }

// Type returns the type bits of Mode.
func (i Info) Type() uint32 { return i.Mode & unix.S_IFMT }

// Expect returns an error unless the file has the given type, Regular or Directory.
func (i Info) Expect(fileType uint32) error {
	switch {
	case i.Problem != "":
		return redoubt.NewRemoteError(i.Problem, redoubt.ErrCorrupt)
	case i.Type() == fileType:
		return nil
	case i.Type() == Symlink:
		return fmt.Errorf("the path is a symbolic link to %q, which is not followed: %w", i.Target, redoubt.ErrInvalid)
	case fileType == Directory:
		return fmt.Errorf("the path is not a directory: %w", redoubt.ErrInvalid)
	}
	return fmt.Errorf("the path is not a regular file: %w", redoubt.ErrInvalid)
}

// Lookup finds a path without "." and "..". Symbolic links are not followed: where they lead
// depends on what the guest mounts where.
func Lookup(at Node, path string) (Node, error) {
	for name := range strings.FieldsFuncSeq(path, func(r rune) bool { return r == '/' }) {
		err := at.Info().Expect(Directory)
		if err == nil {
			at, err = at.Child(name)
		}
		if err != nil {
			return nil, err
		}
	}
	return at, nil
}

// Only returns dir as if it contained nothing but the given relative path. An empty path hides nothing.
func Only(dir Node, path string) Node {
	if path == "" {
		return dir
	}
	return only{dir, path}
}

type only struct {
	Node
	path string
}

func (o only) List(string, int) ([]Node, bool, error) {
	name, rest, _ := strings.Cut(o.path, "/")
	child, err := o.Child(name)
	if err != nil {
		return nil, false, err
	}
	return []Node{Only(child, rest)}, false, nil
}

// Root returns the root directory of the file system.
func (f *FS) Root() (Node, error) {
	root, err := f.inode(rootInode)
	if err != nil {
		return nil, err
	}
	return root.node(""), nil
}

// ext4Node is a File with a name. File is nil if the inode could not be read.
type ext4Node struct {
	*File
	info Info
}

func (f *File) node(name string) *ext4Node {
	b := f.inode
	i := Info{Name: name, Mode: uint32(le16(b, 0)), Size: f.Size, Modified: f.Modified, Changed: f.time(0xc, 0x84),
		UID: uint32(le16(b, 0x2) | le16(b, 0x78)<<16), GID: uint32(le16(b, 0x18) | le16(b, 0x7a)<<16),
		ID: FileID{Inode: uint64(f.number)}, Links: uint32(le16(b, 0x1a)), Sparse: (le32(b, 0x1c)|le16(b, 0x74)<<32)*sector < f.Size}
	if t := i.Type(); t == unix.S_IFCHR || t == unix.S_IFBLK {
		// The number is in the first word if it fits into 16 bits, and otherwise in the second.
		device := uint64(le32(f.root(), 0))
		if device == 0 {
			device = uint64(le32(f.root(), 4))
		}
		i.Major, i.Minor = unix.Major(device), unix.Minor(device)
	}
	var err error
	if i.Target, err = f.Target(); err != nil {
		i.Problem = err.Error()
	} else if i.Links == 0 { // without a journal, a point can lie between the writes of a deletion
		i.Problem = "the name belongs to a deleted file"
	}
	return &ext4Node{f, i}
}

func (n *ext4Node) Info() Info { return n.info }

func (n *ext4Node) Child(name string) (Node, error) {
	f, err := n.child(name)
	if err != nil {
		return nil, err
	}
	return f.node(name), nil
}

func (n *ext4Node) List(after string, limit int) ([]Node, bool, error) {
	entries, more, err := n.File.List(after, limit)
	out := make([]Node, len(entries))
	for i, e := range entries {
		if f, err := e.File(); err != nil {
			out[i] = &ext4Node{info: Info{Name: e.Name, Problem: err.Error()}}
		} else {
			out[i] = f.node(e.Name)
		}
	}
	return out, more, err
}
