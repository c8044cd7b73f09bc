package service

import (
	"context"
	"path"
	"slices"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/internal/restore/guestfs"
)

// maxTreeExtents bounds the extents of one file. The last one includes any further holes.
const maxTreeExtents = 1 << 15

// ReadTree streams a file, or a directory with everything in it.
func (s *files) ReadTree(ctx context.Context, r *adminv1.ReadTreeRequest, out *connect.ServerStream[adminv1.ReadTreeResponse]) error {
	if s.atHost() {
		return streamFromSite(ctx, s, client.ReadTree, r, out)
	}
	return s.browse(ctx, r, func(p *openPoint) error { return p.sendTree(r, out.Send) })
}

func (p *openPoint) sendTree(r *adminv1.ReadTreeRequest, out func(*adminv1.ReadTreeResponse) error) error {
	t := &treeSender{point: p, out: out, request: r}
	p.starting = t.progress
	top, err := p.lookup(p.sharedAppliance)
	if err != nil {
		return err
	}
	header := &adminv1.TreeHeader{Point: p.name(), Time: stamp(p.time), Warnings: p.warnings, HasAttributes: true, Comparable: true}
	if err := t.send(&adminv1.ReadTreeResponse{Part: &adminv1.ReadTreeResponse_Header{Header: header}}); err != nil {
		return err
	}
	top = guestfs.Select(guestfs.Only(top, path.Clean("/" + string(r.GetOnly()))[1:]), r.GetPaths())
	if err := guestfs.Walk(top, t); err != nil {
		return err
	}
	return t.send(&adminv1.ReadTreeResponse{Part: &adminv1.ReadTreeResponse_End{End: &t.total}})
}

// treeSender is the guestfs.Visitor of ReadTree.
type treeSender struct {
	point    *openPoint
	out      func(*adminv1.ReadTreeResponse) error
	request  *adminv1.ReadTreeRequest
	total    adminv1.TreeEnd
	lastSent time.Time
}

func (t *treeSender) send(m *adminv1.ReadTreeResponse) error {
	err := t.out(m)
	t.lastSent = time.Now()
	t.point.extendDeadline()
	return err
}

// progress keeps the client from timing out while there is nothing to send.
func (t *treeSender) progress(text string) error {
	if time.Since(t.lastSent) < time.Second {
		return nil
	}
	return t.send(&adminv1.ReadTreeResponse{Part: &adminv1.ReadTreeResponse_Progress{Progress: text}})
}

func (t *treeSender) Damaged(name, text string) error {
	return t.send(&adminv1.ReadTreeResponse{Part: &adminv1.ReadTreeResponse_Damage{Damage: &adminv1.TreeDamage{Path: []byte(name), Problem: problem(text), TooLong: len(name) > guestfs.MaxPath}}})
}

func (t *treeSender) Visit(item guestfs.Item) error {
	if t.request.GetNoContent() || len(t.request.GetPaths()) > 0 {
		item.HardLink, item.Linked = "", false
	}
	i := item.Info()
	e := &adminv1.TreeEntry{Path: []byte(item.Path), Mode: i.Mode, Uid: i.UID, Gid: i.GID, Modified: timestamppb.New(i.Modified),
		Target: []byte(i.Target), HardLink: []byte(item.HardLink), Linked: item.Linked, Major: i.Major, Minor: i.Minor,
		Changed: timestamppb.New(i.Changed), Inode: i.ID.Inode}
	attributes, err := item.Attributes()
	if err != nil {
		return err
	}
	for _, a := range attributes {
		e.Attributes = append(e.Attributes, &adminv1.TreeAttribute{Name: []byte(a.Name), Value: a.Value})
	}
	hasData := i.Type() == guestfs.Regular && item.HardLink == ""
	if hasData {
		e.Size = uint64(i.Size)
	}
	hasData = hasData && !t.request.GetNoContent()
	if hasData && i.Sparse && t.request.GetExtents() {
		if err := t.findExtents(item, e); err != nil {
			return err
		}
	}
	t.total.Entries++
	if err := t.send(&adminv1.ReadTreeResponse{Part: &adminv1.ReadTreeResponse_Entry{Entry: e}}); err != nil || !hasData {
		return err
	}
	return item.EachData(func(off uint64, data []byte) error {
		for b := range slices.Chunk(data, readMessage) {
			if err := t.send(&adminv1.ReadTreeResponse{Part: &adminv1.ReadTreeResponse_Data{Data: &adminv1.TreeData{Off: off, Data: b, Crc32C: redoubt.Checksum(b)}}}); err != nil {
				return err
			}
			off += uint64(len(b))
			t.total.DataBytes += uint64(len(b))
		}
		return t.progress("skipping a hole")
	})
}

// findExtents sets the extents of e, unless the file turns out to have no holes.
func (t *treeSender) findExtents(f guestfs.Node, e *adminv1.TreeEntry) error {
	var last *adminv1.TreeExtent
	err := f.EachData(func(off uint64, data []byte) error {
		if len(data) > 0 {
			if last == nil || off > last.Off+last.Length && len(e.Extents) < maxTreeExtents {
				last = &adminv1.TreeExtent{Off: off}
				e.Extents = append(e.Extents, last)
			}
			// Archives need whole sectors, and the data within an ext4 inode can end earlier.
			end := off + uint64(len(data))
			last.Length = min(end+-end%redoubt.SectorSize, e.Size) - last.Off
		}
		return t.progress("looking for holes")
	})
	if e.Sparse = last.GetLength() < e.Size; !e.Sparse {
		e.Extents = nil
	}
	return err
}
