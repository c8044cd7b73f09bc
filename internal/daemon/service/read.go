package service

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/admin"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/cluster"
)

// readMessage is how much data one message of a stream carries at most.
const readMessage = 1 << 20

// ReadPoint streams a disk at a point. The stream's flow control holds the
// reading back, so memory is bounded by what EachData reads ahead.
func (s *points) ReadPoint(ctx context.Context, r *adminv1.ReadPointRequest, out *connect.ServerStream[adminv1.ReadPointResponse]) (err error) {
	if r.GetBranch() != "" {
		return s.readBranch(ctx, r, out)
	}
	st, group := s.target.Store, redoubt.GroupID(r.GetGroup())
	spec, err := admin.ToPoint(r.GetPoint())
	if err != nil {
		return err
	}
	ctx, read := cluster.ReadOnly(ctx)
	found, err := st.History().Find(ctx, group, spec)
	if err != nil {
		return err
	}
	pos := found.Position
	v, err := st.View(ctx, group, pos)
	if err != nil {
		return err
	}
	defer v.Close()
	disk, ok := findDisk(v.Disks(), r.GetDisk())
	if !ok {
		return noDisk(r, "recovery point "+pos.String(), v.Disks())
	}
	header := &adminv1.PointHeader{Position: admin.FromPosition(pos), Time: stamp(found.Time), Size: disk.Size, NoLeader: read.NoLeader(), Warnings: s.target.foundWarnings(ctx, group, found)}
	return sendPoint(out, header, func(send sendData) error { return v.EachData(ctx, disk.ID, send) })
}

// readBranch streams a disk as the old primary had it: through a test failover
// that ends with the stream.
func (s *points) readBranch(ctx context.Context, r *adminv1.ReadPointRequest, out *connect.ServerStream[adminv1.ReadPointResponse]) (err error) {
	id := redoubt.GroupID(r.GetGroup())
	in, err := s.tests.testOf(ctx, &adminv1.TestFailoverRequest{Group: r.GetGroup(), Branch: r.GetBranch(), Point: r.GetPoint()})
	if err != nil {
		return err
	}
	defer func() {
		_, _, cerr := s.target.Exports.Cleanup(id, in.ID)
		err = errors.Join(err, cerr)
	}()
	disk, ok := findDisk(in.Disks, r.GetDisk())
	if !ok {
		return noDisk(r, "branch "+in.Branch, in.Disks)
	}
	header := &adminv1.PointHeader{Position: admin.FromPosition(in.Head()), Time: stamp(in.Time), Size: disk.Size, Warnings: s.target.testWarnings(ctx, in)}
	return sendPoint(out, header, func(send sendData) error { return in.EachData(ctx, disk.Name, send) })
}

type sendData = func(off uint64, data []byte) error

// sendPoint streams a disk or a file: the header, the data that read passes to send, and the total.
func sendPoint(out *connect.ServerStream[adminv1.ReadPointResponse], header *adminv1.PointHeader, read func(send sendData) error) error {
	if err := out.Send(&adminv1.ReadPointResponse{Part: &adminv1.ReadPointResponse_Header{Header: header}}); err != nil {
		return err
	}
	var sent uint64
	err := read(func(off uint64, data []byte) error {
		for b := range slices.Chunk(data, readMessage) {
			m := &adminv1.PointData{Off: off, Data: b, Crc32C: redoubt.Checksum(b)}
			if err := out.Send(&adminv1.ReadPointResponse{Part: &adminv1.ReadPointResponse_Data{Data: m}}); err != nil {
				return err
			}
			off, sent = off+uint64(len(b)), sent+uint64(len(b))
		}
		return nil
	})
	if err != nil {
		return err
	}
	return out.Send(&adminv1.ReadPointResponse{Part: &adminv1.ReadPointResponse_End{End: &adminv1.PointEnd{DataBytes: sent}}})
}

// noDisk says which disks there are at what was asked for: a disk may have joined
// later, or left before.
func noDisk(r *adminv1.ReadPointRequest, at string, disks []redoubt.Disk) error {
	var names []string
	for _, d := range disks {
		names = append(names, d.Name)
	}
	return &redoubt.Error{Op: "read disk", Object: r.GetGroup() + "/" + r.GetDisk(), Err: fmt.Errorf("%s does not contain this disk: %w", at, redoubt.ErrNotFound),
		Hint: "the available disks are " + strings.Join(names, ", ") + "; `redoubt points` shows the disks of each recovery point"}
}

func findDisk(disks []redoubt.Disk, name string) (redoubt.Disk, bool) {
	for _, d := range disks {
		if d.Name == name {
			return d, true
		}
	}
	return redoubt.Disk{}, false
}
