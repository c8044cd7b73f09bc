// Package filetree writes the files that admin.Client.CopyTree reads into a directory or a tar archive.
package filetree

import (
	"archive/tar"
	"bufio"
	"fmt"
	"io"
	"path"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
)

const tarBlock = 512

// tarTypes lacks sockets, which an archive cannot hold.
var tarTypes = map[uint32]byte{unix.S_IFREG: tar.TypeReg, unix.S_IFDIR: tar.TypeDir, unix.S_IFLNK: tar.TypeSymlink,
	unix.S_IFIFO: tar.TypeFifo, unix.S_IFCHR: tar.TypeChar, unix.S_IFBLK: tar.TypeBlock}

// Tar is an admin.TreeSink that writes a pax archive. It encodes the headers itself, because
// archive/tar cannot write sparse files. These use GNU's format 1.0, which bsdtar and Go read too.
type Tar struct {
	out  *bufio.Writer
	top  string
	left []redoubt.Extent // the parts of the current file that are still to be written
	pad  uint64           // the zeros that follow them
}

// NewTar returns an archive in which the top of the tree has the given name. The tree should be
// requested with extents, or holes are stored as zeros.
func NewTar(w io.Writer, top string) *Tar {
	return &Tar{out: bufio.NewWriterSize(w, 256<<10), top: top}
}

// Begin does nothing.
func (*Tar) Begin(*adminv1.TreeHeader) error { return nil }

var paxKey = strings.NewReplacer("%", "%25", "=", "%3D", "\x00", "%00")

// attributeRecords encodes ACLs and extended attributes as GNU tar and bsdtar do.
func attributeRecords(e *adminv1.TreeEntry) string {
	var records strings.Builder
	for _, a := range e.GetAttributes() {
		if name := string(a.GetName()); name == accessACL || name == defaultACL {
			records.WriteString(paxRecord("SCHILY.acl."+strings.TrimPrefix(name, "system.posix_acl_"), aclText(a.GetValue())))
		} else {
			records.WriteString(paxRecord("SCHILY.xattr."+paxKey.Replace(name), string(a.GetValue())))
		}
	}
	return records.String()
}

// Damage fails, because an archive with missing data must not look complete.
func (t *Tar) Damage(d *adminv1.TreeDamage) error {
	hint := "copy the directory with `redoubt files get` and without --tar, which skips damaged files, or choose another recovery point"
	if d.GetTooLong() {
		hint = longPathHint
	}
	return &redoubt.Error{Op: "archive", Object: strconv.Quote(path.Join(t.top, string(d.GetPath()))), Err: redoubt.NewRemoteError(d.GetProblem(), redoubt.ErrCorrupt),
		Hint: hint}
}

// Entry finishes the previous file, and writes the headers of the next.
func (t *Tar) Entry(e *adminv1.TreeEntry) error {
	if err := t.finishFile(); err != nil {
		return err
	}
	kind, ok := tarTypes[e.GetMode()&unix.S_IFMT]
	if !ok {
		return nil
	}
	name, link := path.Join(t.top, string(e.GetPath())), string(e.GetTarget())
	records := paxRecord("mtime", paxTime(e.GetModified().GetSeconds(), e.GetModified().GetNanos())) + attributeRecords(e)
	mode := modeWithoutACL(e) // tar ignores ACLs unless it is told otherwise
	var sparseMap string
	switch {
	case len(e.GetHardLink()) > 0:
		kind, link = tar.TypeLink, path.Join(t.top, string(e.GetHardLink()))
	case kind == tar.TypeDir:
		name += "/"
	case kind == tar.TypeReg && e.GetSparse():
		if sparseMap, ok = t.sparseMap(e); !ok {
			return fmt.Errorf("the node has sent invalid extents for %q: %w", name, redoubt.ErrCorrupt)
		}
		records += paxRecord("GNU.sparse.major", 1) + paxRecord("GNU.sparse.minor", 0) + paxRecord("GNU.sparse.name", name) + paxRecord("GNU.sparse.realsize", e.GetSize())
		name = "GNUSparseFile.0/data" // for programs that do not know the format
	case kind == tar.TypeReg:
		t.left = []redoubt.Extent{{Len: e.GetSize()}}
	}
	size := uint64(len(sparseMap))
	for _, x := range t.left {
		size += x.Len
	}
	t.pad = -size % tarBlock

	h := header{kind: kind}
	h.text(0, "path", name)
	h.text(157, "linkpath", link)
	h.number(100, 8, "", uint64(mode))
	h.number(108, 8, "uid", uint64(e.GetUid()))
	h.number(116, 8, "gid", uint64(e.GetGid()))
	h.number(124, 12, "size", size)
	h.number(136, 12, "", uint64(max(e.GetModified().GetSeconds(), 0)))
	h.number(329, 8, "", uint64(e.GetMajor()))
	h.number(337, 8, "", uint64(e.GetMinor()))
	records += h.records
	pax := header{kind: tar.TypeXHeader}
	pax.text(0, "", "PaxHeaders.0/entry")
	pax.number(124, 12, "", uint64(len(records)))
	_, err := t.out.WriteString(pax.encode() + padded(records) + h.encode() + sparseMap)
	return err
}

// sparseMap sets the extents of the current file, and returns the list of them that precedes its data.
func (t *Tar) sparseMap(e *adminv1.TreeEntry) (text string, ok bool) {
	var list strings.Builder
	var end uint64
	for _, x := range e.GetExtents() {
		next := redoubt.Extent{Off: x.GetOff(), Len: x.GetLength()}
		// GNU tar reads whole blocks for each extent, so only the one at the end of the file may be short.
		aligned := next.Len%tarBlock == 0 || next.End() == e.GetSize()
		if next.Len == 0 || next.Off < end || !next.Within(e.GetSize()) || !aligned {
			return "", false
		}
		t.left, end = append(t.left, next), next.End()
		fmt.Fprintf(&list, "%d\n%d\n", next.Off, next.Len)
	}
	count := len(t.left)
	if end < e.GetSize() { // an empty extent marks the end of a final hole
		fmt.Fprintf(&list, "%d\n0\n", e.GetSize())
		count++
	}
	return padded(fmt.Sprintf("%d\n%s", count, &list)), true
}

// Data writes content of the current file.
func (t *Tar) Data(off uint64, b []byte) error {
	if err := t.skipTo(off); err != nil {
		return err
	}
	if len(t.left) == 0 || t.left[0].Off != off || t.left[0].Len < uint64(len(b)) {
		return fmt.Errorf("the node has sent data outside the extents of a file: %w", redoubt.ErrCorrupt)
	}
	t.left[0].Off += uint64(len(b))
	t.left[0].Len -= uint64(len(b))
	_, err := t.out.Write(b)
	return err
}

// skipTo writes zeros for the parts of the extents that lie before off.
func (t *Tar) skipTo(off uint64) error {
	for ; len(t.left) > 0 && t.left[0].Off <= off; t.left = t.left[1:] {
		x := &t.left[0]
		n := min(x.Len, off-x.Off)
		if x.Off, x.Len = x.Off+n, x.Len-n; x.Len > 0 {
			return t.zeros(n)
		}
		if err := t.zeros(n); err != nil {
			return err
		}
	}
	return nil
}

func (t *Tar) zeros(n uint64) (err error) {
	for n > 0 && err == nil {
		b := zeros[:min(n, uint64(len(zeros)))]
		_, err = t.out.Write(b)
		n -= uint64(len(b))
	}
	return err
}

var zeros [32 << 10]byte

func (t *Tar) finishFile() error {
	if err := t.skipTo(1 << 63); err != nil {
		return err
	}
	pad := t.pad
	t.pad = 0
	return t.zeros(pad)
}

// End completes the archive.
func (t *Tar) End() error {
	t.pad += 2 * tarBlock
	if err := t.finishFile(); err != nil {
		return err
	}
	return t.out.Flush()
}

// header is a ustar header, with pax records for the values that do not fit into it.
type header struct {
	kind    byte
	block   [tarBlock]byte
	records string
}

func (h *header) text(at int, key, value string) {
	const width = 100
	if copy(h.block[at:at+width], value) < len(value) {
		h.records += paxRecord(key, value)
	}
}

// number leaves out a value that is too large, unless it has a key.
func (h *header) number(at, width int, key string, value uint64) {
	if value>>(3*(width-1)) != 0 {
		if key != "" {
			h.records += paxRecord(key, value)
		}
		value = 0
	}
	copy(h.block[at:], fmt.Sprintf("%0*o", width-1, value))
}

func (h *header) encode() string {
	const checksumAt = 148
	h.block[156] = h.kind
	copy(h.block[257:], "ustar\x0000")
	copy(h.block[checksumAt:], "        ")
	sum := 0
	for _, b := range h.block {
		sum += int(b)
	}
	copy(h.block[checksumAt:], fmt.Sprintf("%06o\x00", sum))
	return string(h.block[:])
}

// paxRecord returns "LENGTH KEY=VALUE\n", where the length includes its own digits.
func paxRecord(key string, value any) string {
	rest := fmt.Sprintf(" %s=%v\n", key, value)
	n := len(rest)
	for n != len(rest)+len(strconv.Itoa(n)) {
		n++
	}
	return strconv.Itoa(n) + rest
}

func paxTime(seconds int64, nanos int32) string {
	if seconds < 0 && nanos > 0 {
		return fmt.Sprintf("-%d.%09d", -(seconds + 1), 1e9-nanos)
	}
	return fmt.Sprintf("%d.%09d", seconds, nanos)
}

func padded(s string) string { return s + string(zeros[:-len(s)&(tarBlock-1)]) }
