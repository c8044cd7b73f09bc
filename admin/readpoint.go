package admin

import (
	"context"
	"fmt"
	"time"

	"connectrpc.com/connect"

	"github.com/redoubt-dr/redoubt"
	adminv1 "github.com/redoubt-dr/redoubt/admin/v1"
	"github.com/redoubt-dr/redoubt/admin/v1/adminv1connect"
)

// PointSink takes a disk that ReadDisk reads. Data comes by rising offset and
// without overlaps; what is left out is zeros.
type PointSink interface {
	Begin(h *adminv1.PointHeader) error
	Data(off uint64, b []byte) error
}

// ReadDisk streams a disk at a point into sink, and checks that what arrives
// is what the node has verified, whole and in order. silence bounds the wait
// for each message; 0: no bound.
func (c *Client) ReadDisk(ctx context.Context, r *adminv1.ReadPointRequest, silence time.Duration, sink PointSink) error {
	return receive(ctx, c, adminv1connect.AdminServiceReadPointProcedure, c.ReadPoint, r, silence, corruptStream, (&pointReader{sink: sink}).receive)
}

// CopyFile is ReadDisk for a file of a point.
func (c *Client) CopyFile(ctx context.Context, r *adminv1.ReadFileRequest, silence time.Duration, sink PointSink) error {
	return receive(ctx, c, adminv1connect.AdminServiceReadFileProcedure, c.ReadFile, r, silence, corruptStream, (&pointReader{sink: sink}).receive)
}

// streamCall is a method that answers with a stream of messages of type M.
type streamCall[R, M any] func(context.Context, R) (*connect.ServerStreamForClient[M], error)

// receive passes the messages of a stream to handle, until that reports the last one. corrupt
// makes the error for a stream that ends before.
func receive[R, M any](ctx context.Context, c *Client, procedure string, call streamCall[R, M], r R, silence time.Duration,
	corrupt func(why string) error, handle func(*M) (ended bool, err error)) error {
	caller := ctx
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	alarm := time.AfterFunc(time.Hour, cancel)
	defer alarm.Stop()
	heard := func() { alarm.Stop() }
	if silence > 0 {
		heard = func() { alarm.Reset(silence) }
	}
	heard()
	fail := func(err error) error {
		if ctx.Err() != nil && caller.Err() == nil {
			return &redoubt.Error{Op: "read a recovery point from", Object: c.target, Err: fmt.Errorf("the server sent no data for %s: %w", silence, redoubt.ErrUnavailable),
				Hint: "check the node with redoubt status, or wait longer with --timeout"}
		}
		return FromConnect(c.target, procedure, err)
	}
	st, err := call(ctx, r)
	if err != nil {
		return fail(err)
	}
	defer st.Close()
	ended := false
	for !ended && st.Receive() {
		if ended, err = handle(st.Msg()); err != nil {
			return err
		}
		heard()
	}
	if err := st.Err(); err != nil {
		return fail(err)
	}
	if !ended {
		return corrupt("the stream ended too early")
	}
	return nil
}

// pointReader checks the order of a stream's messages.
type pointReader struct {
	sink  PointSink
	head  *adminv1.PointHeader
	at    uint64 // end of the last data
	total uint64
	ended bool
}

func corruptStream(why string) error {
	return &redoubt.Error{Op: "read a recovery point", Err: fmt.Errorf("the data stream is damaged: %s: %w", why, redoubt.ErrCorrupt), Hint: "try again"}
}

func (p *pointReader) receive(m *adminv1.ReadPointResponse) (ended bool, err error) {
	err = p.message(m)
	return p.ended, err
}

func (p *pointReader) message(m *adminv1.ReadPointResponse) error {
	switch part := m.GetPart().(type) {
	case *adminv1.ReadPointResponse_Header:
		if p.head != nil || part.Header.GetSize() > redoubt.MaxDiskSize {
			return corruptStream("the stream's header is repeated or invalid")
		}
		p.head = part.Header
		return p.sink.Begin(p.head)
	case *adminv1.ReadPointResponse_Data:
		d := part.Data
		e := redoubt.Extent{Off: d.GetOff(), Len: uint64(len(d.GetData()))}
		switch {
		case p.head == nil || e.Off < p.at || !e.Within(p.head.GetSize()):
			return corruptStream(fmt.Sprintf("received the unexpected byte range %s after offset %d", e, p.at))
		case redoubt.Checksum(d.GetData()) != d.GetCrc32C():
			return corruptStream("wrong checksum for the byte range " + e.String())
		}
		p.at, p.total = e.End(), p.total+e.Len
		return p.sink.Data(e.Off, d.GetData())
	case *adminv1.ReadPointResponse_End:
		if p.head == nil || part.End.GetDataBytes() != p.total {
			return corruptStream(fmt.Sprintf("received %d of %d bytes", p.total, part.End.GetDataBytes()))
		}
		p.ended = true
		return nil
	}
	return corruptStream("unknown message type")
}
