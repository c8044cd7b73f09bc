package guestfs

import (
	"encoding/binary"
	"strings"
)

// MaxAttributeBytes bounds the names and values of one file's extended attributes.
const MaxAttributeBytes = 1 << 20

// ErrTooManyAttributes reports a file that exceeds MaxAttributeBytes.
var ErrTooManyAttributes = unsupported("a file with more than 1 MiB of extended attributes")

// Attribute is an extended attribute or an ACL, as getxattr(2) returns it.
type Attribute struct {
	Name  string
	Value []byte
}

// attributePrefixes has the starts of names, by the number that ext4 stores instead. It lacks those
// that Linux does not list, such as the one for inline data.
var attributePrefixes = map[byte]string{1: "user.", 2: "system.posix_acl_access", 3: "system.posix_acl_default", 4: "trusted.", 6: "security."}

// Attributes returns the attributes in the inode, and those in the block that it points to.
func (f *File) Attributes() (out []Attribute, err error) {
	const magic, blockHeader = 0xea020000, 32
	room := int64(MaxAttributeBytes)
	if f.fs.inodeSize >= 0x82 {
		if b := f.inode[min(0x80+le16(f.inode, 0x80), f.fs.inodeSize):]; len(b) >= 8 && le32(b, 0) == magic {
			out, err = f.fs.attributes(b[4:], 0, &room)
		}
	}
	block := le32(f.inode, 0x68)
	if f.fs.features&feature64Bit != 0 {
		block |= le16(f.inode, 0x76) << 32
	}
	if block == 0 || err != nil {
		return out, err
	}
	b, err := f.fs.block(block)
	if err != nil {
		return nil, err
	}
	if le32(b, 0) != magic {
		return nil, errAttributes
	}
	more, err := f.fs.attributes(b, blockHeader, &room)
	return append(out, more...), err
}

var errAttributes = damaged("a file has an invalid ACL or extended attribute")

// attributes decodes the entries that start at b[first], and subtracts their sizes from room.
func (f *FS) attributes(b []byte, first int, room *int64) (out []Attribute, err error) {
	const header = 16
	for e := b[first:]; len(e) >= 4 && le32(e, 0) != 0; e = e[min(header+(int(e[0])+3)&^3, len(e)):] {
		if len(e) < header+int(e[0]) {
			return nil, errAttributes
		}
		prefix, listed := attributePrefixes[e[1]]
		if !listed {
			continue
		}
		a := Attribute{Name: prefix + string(e[header:][:e[0]])}
		at, inode, size := le16(e, 2), le32(e, 4), le32(e, 8)
		switch *room -= size + int64(len(a.Name)); {
		case *room < 0:
			err = ErrTooManyAttributes
		case inode != 0:
			a.Value, err = f.largeValue(inode, size)
		case at+size <= int64(len(b)):
			a.Value = b[at : at+size]
		case size > 0:
			err = errAttributes
		}
		if err == nil && strings.HasPrefix(prefix, "system.") {
			a.Value, err = expandACL(a.Value)
		}
		if err != nil {
			return nil, err
		}
		out = append(out, a)
	}
	return out, nil
}

// largeValue reads a value that has an inode of its own.
func (f *FS) largeValue(inode, size int64) ([]byte, error) {
	file, err := f.inode(inode)
	if err != nil {
		return nil, err
	}
	if file.Size != size {
		return nil, errAttributes
	}
	value := make([]byte, size)
	return value, file.EachData(func(off uint64, data []byte) error { copy(value[off:], data); return nil })
}

// expandACL converts from the format of ext4, in which only the entries of named users and groups have an ID.
func expandACL(b []byte) ([]byte, error) {
	const namedUser, namedGroup = 2, 8
	if len(b) < 4 || len(b)%4 != 0 || le32(b, 0) != 1 {
		return nil, errAttributes
	}
	out := binary.LittleEndian.AppendUint32(nil, 2)
	for b = b[4:]; len(b) > 0; b = b[4:] {
		switch tag := le16(b, 0); {
		case tag != namedUser && tag != namedGroup:
			out = append(append(out, b[:4]...), 0xff, 0xff, 0xff, 0xff)
		case len(b) < 8:
			return nil, errAttributes
		default:
			out, b = append(out, b[:8]...), b[4:]
		}
	}
	return out, nil
}
