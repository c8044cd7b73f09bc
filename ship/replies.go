package ship

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/complaint"
	"github.com/redoubt-dr/redoubt/internal/base/crashpoint"
	"github.com/redoubt-dr/redoubt/internal/base/uptime"
)

// answerTimeout bounds one frame to the sender; it reads them at once, always.
const answerTimeout = 10 * time.Second

// sendAcks sends the newest ack when it has moved, and frameAlive at every
// heartbeat. Acks that come close together become one.
func (in *inbound) sendAcks() error {
	t := time.NewTimer(uptime.UntilTick(in.r.o.Heartbeat))
	defer t.Stop()
	var broken <-chan error
	if b, ok := in.stream.(interface{ Broken() <-chan error }); ok {
		broken = b.Broken()
	}
	var notice <-chan struct{}
	if n, ok := in.stream.(noticer); ok && in.hello.Notices {
		notice = n.Notice()
	}
	acked := false // since the last tick
	for {
		var err error
		select {
		case <-notice:
			err = in.conn.Send(frameNotice)
		case <-in.ackable:
			in.mu.Lock()
			p := in.acked
			in.mu.Unlock()
			if !p.IsZero() {
				if err = in.conn.Send(frameAck, encodeNumbers(uint64(p.Epoch), uint64(p.LSN))); err == nil {
					crashpoint.Here("ship.delta.acked")
				}
				acked = true
			}
			if err == nil {
				err = in.sendWhole()
			}
		case <-t.C:
			t.Reset(uptime.UntilTick(in.r.o.Heartbeat))
			if !acked || !in.hello.Relayed { // an ack is a sign of life too; this makes up for the bytes of seals
				err = in.conn.Send(frameAlive)
			}
			if acked = false; err == nil {
				err = errors.Join(in.sendWhole(), in.sendTroubles())
			}
		case err = <-broken:
			if err == nil { // The sink has closed the stream on purpose.
				err = &redoubt.Error{Op: "receive the writes of group", Object: string(in.hello.Group), Err: fmt.Errorf("the receiving daemon stopped accepting writes on this connection: %w", redoubt.ErrUnavailable)}
				err = complaint.Expected(err)
			}
		case <-in.ctx.Done():
			return context.Cause(in.ctx)
		}
		if err != nil {
			return err
		}
	}
}

// sendDirty tells the sender what this side has changed.
func (in *inbound) sendDirty() error {
	var b []byte
	var werr error
	err := in.stream.Dirty(func(d redoubt.DiskID, x redoubt.Extent) bool {
		if b = appendDirty(b, d, x); len(b)+dirtyLen > maxControl {
			werr = in.conn.Send(frameDirty, b)
			b = b[:0]
		}
		return werr == nil && in.ctx.Err() == nil
	})
	switch {
	case err != nil:
		return err
	case werr != nil:
		return werr
	case in.ctx.Err() != nil:
		return context.Cause(in.ctx)
	}
	if len(b) > 0 {
		if err := in.conn.Send(frameDirty, b); err != nil {
			return err
		}
	}
	return in.conn.Send(frameDirtyEnd)
}

// sendFinalError sends the reason why the stream ends, unless the sender cannot receive it.
func (in *inbound) sendFinalError(err error) {
	senderGone := isNetworkError(err) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, errSuperseded)
	if senderGone || in.r.ctx.Err() != nil {
		return
	}
	if in.conn.SendError(err) != nil {
		return
	}
	if c, ok := in.conn.Conn.(interface{ CloseWrite() error }); ok {
		_ = c.CloseWrite()
	}
	in.conn.Drain()
}

// isNetworkError reports whether err is a timeout or the failure of a connection. The errno of a disk
// error implements net.Error too, but only that of a connection is wrapped in a net.OpError.
func isNetworkError(err error) bool {
	if _, ok := errors.AsType[syscall.Errno](err); ok {
		_, ok = errors.AsType[*net.OpError](err)
		return ok
	}
	_, ok := errors.AsType[net.Error](err)
	return ok
}

// redundancyReporter is a Stream that knows what is fully redundant.
type redundancyReporter interface{ Whole() redoubt.LSN }

// sendWhole tells the sender what is fully redundant, when that has changed.
func (in *inbound) sendWhole() error {
	if in.redundancy == nil {
		return nil
	}
	l := in.redundancy.Whole()
	if in.wholeKnown && l == in.wholeSent {
		return nil
	}
	in.wholeSent, in.wholeKnown = l, true
	return in.conn.Send(frameWhole, encodeNumbers(uint64(in.hello.Epoch), uint64(l)))
}
