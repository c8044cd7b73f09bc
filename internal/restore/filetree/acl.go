package filetree

import (
	"encoding/binary"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

// The extended attributes that hold ACLs. A value is the version 2, followed by entries of 8 bytes.
const (
	accessACL  = "system.posix_acl_access"
	defaultACL = "system.posix_acl_default"
)

// The tags of an ACL's entries.
const (
	tagOwner = 1 << iota
	tagUser
	tagOwningGroup
	tagGroup
	tagMask
	tagOther
)

type aclEntry struct{ tag, rights, id uint32 }

// parseACL returns nil for an invalid value.
func parseACL(b []byte) (acl []aclEntry) {
	le := binary.LittleEndian
	if len(b)%8 != 4 || le.Uint32(b) != 2 {
		return nil
	}
	for e := range slices.Chunk(b[4:], 8) {
		acl = append(acl, aclEntry{uint32(le.Uint16(e)), uint32(e[2] & 7), le.Uint32(e[4:])})
	}
	return acl
}

// aclText returns an ACL as in acl(5), with numeric IDs.
func aclText(value []byte) string {
	names := map[uint32]string{tagOwner: "user", tagUser: "user", tagOwningGroup: "group", tagGroup: "group", tagMask: "mask", tagOther: "other"}
	var entries []string
	for _, e := range parseACL(value) {
		id := ""
		if e.tag == tagUser || e.tag == tagGroup {
			id = fmt.Sprint(e.id)
		}
		entries = append(entries, names[e.tag]+":"+id+":"+fs.FileMode(e.rights).String()[7:])
	}
	return strings.Join(entries, ",")
}

// aclOf returns the access ACL of e, or nil.
func aclOf(e *adminv1.TreeEntry) []byte {
	for _, a := range e.GetAttributes() {
		if string(a.GetName()) == accessACL {
			return a.GetValue()
		}
	}
	return nil
}

// modeWithoutACL returns the widest mode that gives nobody more rights than e does. If a file has an
// ACL, the group bits of its mode are the ACL's mask, and not the rights of its group. An ACL can
// also deny someone what the group or everyone else may do.
func modeWithoutACL(e *adminv1.TreeEntry) uint32 {
	mode, acl := e.GetMode()&0o7777, parseACL(aclOf(e))
	if acl == nil && aclOf(e) != nil {
		return mode &^ 0o077
	}
	mask := mode >> 3 & 7
	for _, entry := range acl {
		switch denied := 7 &^ (entry.rights & mask); entry.tag {
		case tagUser:
			mode &^= denied<<3 | denied
		case tagOwningGroup:
			mode &^= denied << 3
		case tagGroup:
			mode &^= denied
		}
	}
	return mode
}
