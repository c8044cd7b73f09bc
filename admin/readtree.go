package admin

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
)

// TreeSink takes the files that CopyTree reads. The first entry has the path ".". The parent of every
// other entry is an earlier directory, no path is repeated, and none contains "..".
type TreeSink interface {
	Begin(h *adminv1.TreeHeader) error
	Entry(e *adminv1.TreeEntry) error
	// Data is content of the last entry, by rising offset. What is left out is zeros.
	Data(off uint64, b []byte) error
	// Damage reports a path that the node cannot read. If it is that of the last entry, data is missing.
	Damage(d *adminv1.TreeDamage) error
	// End is called only if the whole tree has arrived.
	End() error
}

// CopyTree streams a file or a directory with everything in it into sink. silence bounds the wait for
// each message; 0: no bound.
func (c *Client) CopyTree(ctx context.Context, r *adminv1.ReadTreeRequest, silence time.Duration, sink TreeSink) error {
	t := &treeReader{sink: sink, only: string(r.GetOnly())}
	return receive(ctx, c, adminv1connect.AdminServiceReadTreeProcedure, c.ReadTree, r, silence, corruptStream, t.message)
}

// FileVersions searches the recovery points for the versions of a file, and calls progress meanwhile.
// silence is as for CopyTree.
func (c *Client) FileVersions(ctx context.Context, r *adminv1.ListFileVersionsRequest, silence time.Duration, progress func(string)) (out *adminv1.ListFileVersionsResponse, err error) {
	err = receive(ctx, c, adminv1connect.AdminServiceListFileVersionsProcedure, c.ListFileVersions, r, silence, corruptStream, func(m *adminv1.ListFileVersionsResponse) (bool, error) {
		if out = m; m.GetProgress() != "" {
			progress(m.GetProgress())
		}
		return m.GetProgress() == "", nil
	})
	return out, err
}

// treeReader checks the stream of a tree, whose names come from a guest.
type treeReader struct {
	sink           TreeSink
	only           string // as in the request
	begun          bool
	open           []openDirectory
	at, size       uint64 // of the last entry's data
	entries, bytes uint64
}

type openDirectory struct{ path, lastName string }

func (t *treeReader) message(m *adminv1.ReadTreeResponse) (ended bool, err error) {
	if _, progress := m.GetPart().(*adminv1.ReadTreeResponse_Progress); progress {
		return false, nil
	}
	if t.begun == (m.GetHeader() != nil) {
		return false, corruptStream("the stream's header is missing or repeated")
	}
	switch part := m.GetPart().(type) {
	case *adminv1.ReadTreeResponse_Header:
		if !part.Header.GetHasAttributes() || !part.Header.GetComparable() { // Files would be restored without their ACLs.
			return false, fmt.Errorf("the node is too old to send files with all their attributes: %w", redoubt.ErrState)
		}
		t.begun = true
		return false, t.sink.Begin(part.Header)
	case *adminv1.ReadTreeResponse_Entry:
		if !t.accept(part.Entry) {
			return false, corruptStream(fmt.Sprintf("received the unexpected entry %q", part.Entry.GetPath()))
		}
		return false, t.sink.Entry(part.Entry)
	case *adminv1.ReadTreeResponse_Data:
		d := part.Data
		e := redoubt.Extent{Off: d.GetOff(), Len: uint64(len(d.GetData()))}
		if expected := e.Len > 0 && e.Off >= t.at && e.Within(t.size); !expected || redoubt.Checksum(d.GetData()) != d.GetCrc32C() {
			return false, corruptStream("received wrong data for the byte range " + e.String())
		}
		t.at, t.bytes = e.End(), t.bytes+e.Len
		return false, t.sink.Data(e.Off, d.GetData())
	case *adminv1.ReadTreeResponse_Damage:
		t.size = 0
		return false, t.sink.Damage(part.Damage)
	case *adminv1.ReadTreeResponse_End:
		if part.End.GetEntries() != t.entries || part.End.GetDataBytes() != t.bytes {
			return false, corruptStream("entries or data are missing")
		}
		return true, t.sink.End()
	}
	return false, corruptStream("unknown message type")
}

// accept reports whether the entry may come next, and makes it the current one.
func (t *treeReader) accept(e *adminv1.TreeEntry) bool {
	name, link := string(e.GetPath()), string(e.GetHardLink())
	if t.entries++; !t.follows(name) || !t.requested(name) {
		return false
	}
	t.at, t.size = 0, 0
	switch kind := e.GetMode() & unix.S_IFMT; {
	case link != "":
		return kind != unix.S_IFDIR && isBelow(link)
	case kind == unix.S_IFDIR:
		t.open = append(t.open, openDirectory{path: name})
	case kind == unix.S_IFREG:
		t.size = e.GetSize()
	}
	return t.size < 1<<63
}

// requested reports whether name leads to the requested path, or lies below it.
func (t *treeReader) requested(name string) bool {
	related := strings.HasPrefix(t.only+"/", name+"/") || strings.HasPrefix(name, t.only+"/")
	return related || t.only == "" || name == "."
}

// follows reports whether name is the top of the tree, or the next entry of a directory that is still open.
func (t *treeReader) follows(name string) bool {
	if t.entries == 1 {
		return name == "."
	}
	for ; len(t.open) > 0 && isBelow(name); t.open = t.open[:len(t.open)-1] {
		if dir := &t.open[len(t.open)-1]; dir.path == path.Dir(name) {
			ascending := path.Base(name) > dir.lastName
			dir.lastName = path.Base(name)
			return ascending
		}
	}
	return false
}

// isBelow reports whether name is a plain relative path. Unlike fs.ValidPath, it accepts any encoding.
func isBelow(name string) bool {
	for part := range strings.SplitSeq(name, "/") {
		if slices.Contains([]string{"", ".", ".."}, part) || strings.Contains(part, "\x00") {
			return false
		}
	}
	return true
}
