package nbdclient

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"syscall"

	"github.com/pojntfx/go-nbd/pkg/protocol"

	"github.com/redoubt-dr/redoubt"
)

const (
	requestMagic         = protocol.TRANSMISSION_MAGIC_REQUEST
	simpleReplyMagic     = protocol.TRANSMISSION_MAGIC_REPLY
	structuredReplyMagic = 0x668e33ef

	cmdRead        = protocol.TRANSMISSION_TYPE_REQUEST_READ
	cmdWrite       = protocol.TRANSMISSION_TYPE_REQUEST_WRITE
	cmdFlush       = 3
	cmdWriteZeroes = 6
	cmdBlockStatus = 7

	flagNoHole       = 1 << 1
	flagDontFragment = 1 << 2

	chunkDone = 1

	chunkNone   = 0
	chunkData   = 1
	chunkHole   = 2
	chunkStatus = 5
	chunkError  = 1 << 15

	// maxChunk limits the chunks that are buffered. The protocol allows 2^20 descriptors.
	maxChunk = 4 + 8<<20
)

var errReply = errors.New("invalid NBD reply")

// request is a command and what has arrived of its reply.
type request struct {
	command, flags uint16
	extent         redoubt.Extent
	data           []byte

	filled []redoubt.Extent // the parts of a read that have arrived
	status []byte           // block status descriptors: a length and flags, of 4 bytes each
	err    error            // the server's error
	done   chan struct{}
}

func (r *request) encode(cookie uint64) net.Buffers {
	h := be.AppendUint32(make([]byte, 0, 28), requestMagic)
	h = be.AppendUint16(be.AppendUint16(h, r.flags), r.command)
	h = be.AppendUint64(be.AppendUint64(h, cookie), r.extent.Off)
	h = be.AppendUint32(h, uint32(r.extent.Len))
	if r.command == cmdWrite {
		return net.Buffers{h, r.data}
	}
	return net.Buffers{h}
}

// readReply reads a simple reply or one chunk of a structured reply. An error ends the connection.
func (c *Client) readReply(in io.Reader) error {
	var h [20]byte
	if _, err := io.ReadFull(in, h[:16]); err != nil {
		return err
	}
	cookie := be.Uint64(h[8:])
	c.mu.Lock()
	r := c.pending[cookie]
	c.mu.Unlock()
	if r == nil {
		return fmt.Errorf("%w: unknown request", errReply)
	}
	switch be.Uint32(h[:]) {
	case simpleReplyMagic:
		if code := be.Uint32(h[4:]); code != 0 {
			r.setError(code, nil)
		}
	case structuredReplyMagic:
		if _, err := io.ReadFull(in, h[16:]); err != nil {
			return err
		}
		if err := r.readChunk(in, be.Uint16(h[6:]), be.Uint32(h[16:]), c.statusID); err != nil {
			return err
		}
		if be.Uint16(h[4:])&chunkDone == 0 {
			return nil
		}
	default:
		return fmt.Errorf("%w: wrong magic number", errReply)
	}
	if r.err == nil && !r.complete() {
		return fmt.Errorf("%w: it does not cover the request", errReply)
	}
	c.mu.Lock()
	delete(c.pending, cookie)
	c.mu.Unlock()
	close(r.done)
	return nil
}

func (r *request) readChunk(in io.Reader, kind uint16, length, statusID uint32) error {
	if kind == chunkData && length > 8 {
		var off [8]byte
		if _, err := io.ReadFull(in, off[:]); err != nil {
			return err
		}
		p, err := r.fill(be.Uint64(off[:]), length-8)
		if err == nil {
			_, err = io.ReadFull(in, p)
		}
		return err
	}
	if length > maxChunk {
		return fmt.Errorf("%w: chunk of %d bytes", errReply, length)
	}
	p := make([]byte, length)
	if _, err := io.ReadFull(in, p); err != nil {
		return err
	}
	switch {
	case kind == chunkNone && length == 0:
		return nil
	case kind == chunkHole && length == 12:
		hole, err := r.fill(be.Uint64(p), be.Uint32(p[8:]))
		clear(hole)
		return err
	case kind == chunkStatus && length >= 12 && length%8 == 4:
		return r.setStatus(be.Uint32(p) == statusID, p[4:])
	case kind&chunkError != 0 && length >= 6:
		r.setError(be.Uint32(p), p[6:min(len(p), 6+int(be.Uint16(p[4:])))])
		return nil
	}
	return fmt.Errorf("%w: chunk of type %d and %d bytes", errReply, kind, length)
}

// fill returns the part of a read's buffer that a chunk describes.
func (r *request) fill(off uint64, length uint32) ([]byte, error) {
	part := redoubt.Extent{Off: off - r.extent.Off, Len: uint64(length)}
	if r.command != cmdRead || off < r.extent.Off || part.Empty() || !part.Within(r.extent.Len) {
		return nil, fmt.Errorf("%w: data that was not requested", errReply)
	}
	r.filled = append(r.filled, part)
	return r.data[part.Off:part.End()], nil
}

func (r *request) setStatus(rightContext bool, descriptors []byte) error {
	if r.command != cmdBlockStatus || !rightContext || r.status != nil {
		return fmt.Errorf("%w: block status that was not requested", errReply)
	}
	for d := range slices.Chunk(descriptors, 8) {
		if be.Uint32(d) == 0 {
			return fmt.Errorf("%w: block status of an empty range", errReply)
		}
	}
	r.status = descriptors
	return nil
}

// setError records the server's error. NBD's error numbers are those of Linux.
func (r *request) setError(code uint32, message []byte) {
	r.err = syscall.Errno(cmp.Or(code, uint32(syscall.EIO)))
	if len(message) > 0 {
		r.err = fmt.Errorf("%w: %q", r.err, message)
	}
	r.err = fmt.Errorf("the NBD server failed a request at offset %d: %w", r.extent.Off, r.err)
}

// complete reports whether a successful reply has delivered all that the command returns.
func (r *request) complete() bool {
	switch r.command {
	case cmdBlockStatus:
		return r.status != nil
	case cmdRead:
		slices.SortFunc(r.filled, func(a, b redoubt.Extent) int { return cmp.Compare(a.Off, b.Off) })
		var end uint64
		for _, e := range r.filled {
			if e.Off != end {
				return false
			}
			end = e.End()
		}
		return end == r.extent.Len
	}
	return true
}
