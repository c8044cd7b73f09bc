package rpc

import (
	"encoding/binary"
	"fmt"
	"net"
	"time"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/slab"
	"github.com/redoubt-dr/redoubt/internal/base/wire"
)

// MaxBody is the largest body of a request or an answer, in bytes.
const MaxBody = 64 << 20

const maxMethod = 64

// Frame types. Every body begins with the call's id (u64, little-endian; 0 in
// pings); numbers are never used again.
const (
	frameRequest uint8 = 1 // id, timeout in ns (u64, 0 = none), method length (u8), method, body
	frameAnswer  uint8 = 2 // id, body
	frameError   uint8 = 3 // id, wire.EncodeError
	frameCancel  uint8 = 4 // id
	framePing    uint8 = 5 // id 0
	framePong    uint8 = 6 // id 0
)

const idLen = 8

func tag() wire.Tag { return wire.Tag{'C', 'A', 'L', 'L'} }

// writeTimeout bounds one frame: the slowest link that may carry shards moves 64 MiB in this time.
const writeTimeout = 30 * time.Second

func newConn(nc net.Conn) *wire.Conn {
	c := wire.NewConn(nc, wire.Options{Tag: tag(), MaxBody: maxFrame, WriteTimeout: writeTimeout})
	c.Take = slab.Get
	return c
}

// maxFrame leaves room for the heads above.
const maxFrame = MaxBody + 128

func requestHead(id uint64, timeout time.Duration, method string) []byte {
	b := make([]byte, 0, idLen+8+1+len(method))
	b = binary.LittleEndian.AppendUint64(b, id)
	b = binary.LittleEndian.AppendUint64(b, uint64(timeout))
	b = append(b, byte(len(method)))
	return append(b, method...)
}

type request struct {
	id      uint64
	timeout time.Duration
	method  string
	body    []byte
	frame   []byte // memory that body is a part of
}

func parseRequest(b []byte) (request, error) {
	bad := func(what string) (request, error) {
		return request{}, &redoubt.Error{Op: "decode a request from a peer", Err: fmt.Errorf("%s: %w", what, redoubt.ErrCorrupt)}
	}
	if len(b) < idLen+9 {
		return bad("the request is too short")
	}
	r := request{id: binary.LittleEndian.Uint64(b), timeout: time.Duration(binary.LittleEndian.Uint64(b[8:]))}
	n := int(b[16])
	if r.timeout < 0 {
		return bad("the request has a negative timeout")
	}
	if n == 0 || n > maxMethod || len(b) < 17+n {
		return bad("the request has an invalid method name")
	}
	r.method, r.body, r.frame = string(b[17:17+n]), b[17+n:], b
	return r, nil
}

func idFrame(id uint64) []byte { return binary.LittleEndian.AppendUint64(nil, id) }

func splitID(b []byte) (uint64, []byte, error) {
	if len(b) < idLen {
		return 0, nil, &redoubt.Error{Op: "decode a message", Err: fmt.Errorf("the message has no request ID: %w", redoubt.ErrCorrupt)}
	}
	return binary.LittleEndian.Uint64(b), b[idLen:], nil
}
