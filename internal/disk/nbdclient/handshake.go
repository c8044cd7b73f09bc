package nbdclient

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/pojntfx/go-nbd/pkg/protocol"
)

// The numbers that go-nbd lacks are those of the NBD protocol document.
const (
	greetingMagic    = protocol.NEGOTIATION_MAGIC_OLDSTYLE
	optionMagic      = protocol.NEGOTIATION_MAGIC_OPTION
	optionReplyMagic = protocol.NEGOTIATION_MAGIC_REPLY
	fixedNewstyle    = protocol.NEGOTIATION_HANDSHAKE_FLAG_FIXED_NEWSTYLE

	optGo              = protocol.NEGOTIATION_ID_OPTION_GO
	optStructuredReply = 8
	optSetMetaContext  = 10

	repAck         = protocol.NEGOTIATION_TYPE_REPLY_ACK
	repInfo        = protocol.NEGOTIATION_TYPE_REPLY_INFO
	repMetaContext = 4
	repError       = 1 << 31

	infoExport = protocol.NEGOTIATION_TYPE_INFO_EXPORT

	exportFlush        = 1 << 2
	exportWriteZeroes  = 1 << 6
	exportDontFragment = 1 << 7

	maxOptionReply = 64 << 10
)

var be = binary.BigEndian

// export is the result of a handshake.
type export struct {
	size  uint64
	flags uint16
	// hasStatus is whether the server offers the requested metadata context, under statusID.
	hasStatus bool
	statusID  uint32
}

// handshake opens an export with structured replies and at most one metadata context. It does not
// ask for block sizes, so QEMU accepts requests of any alignment.
func handshake(conn io.ReadWriter, name, metaContext string) (e export, err error) {
	var greeting [18]byte
	if _, err := io.ReadFull(conn, greeting[:]); err != nil {
		return e, err
	}
	if be.Uint64(greeting[:]) != greetingMagic || be.Uint64(greeting[8:]) != optionMagic || be.Uint16(greeting[16:])&fixedNewstyle == 0 {
		return e, errors.New("the server does not use the fixed newstyle NBD protocol")
	}
	if _, err := conn.Write(be.AppendUint32(nil, uint32(fixedNewstyle))); err != nil {
		return e, err
	}
	if err := option(conn, optStructuredReply, nil, func(uint32, []byte) {}); err != nil {
		return e, err
	}
	query := appendString(be.AppendUint32(appendString(nil, name), 1), metaContext)
	err = option(conn, optSetMetaContext, query, func(kind uint32, p []byte) {
		if kind == repMetaContext && len(p) >= 4 && string(p[4:]) == metaContext {
			e.hasStatus, e.statusID = true, be.Uint32(p)
		}
	})
	if err != nil {
		return e, err
	}
	described := false
	err = option(conn, optGo, be.AppendUint16(appendString(nil, name), 0), func(kind uint32, p []byte) {
		if kind == repInfo && len(p) == 12 && be.Uint16(p) == infoExport {
			e.size, e.flags, described = be.Uint64(p[2:]), be.Uint16(p[10:]), true
		}
	})
	if err == nil && (!described || e.size >= 1<<63) {
		err = errors.New("the server sent no valid size")
	}
	return e, err
}

// option sends an option, and calls fn for each reply before the acknowledgement.
func option(conn io.ReadWriter, code uint32, data []byte, fn func(kind uint32, p []byte)) error {
	if _, err := conn.Write(appendString(be.AppendUint32(be.AppendUint64(nil, optionMagic), code), string(data))); err != nil {
		return err
	}
	for {
		var h [20]byte
		if _, err := io.ReadFull(conn, h[:]); err != nil {
			return err
		}
		kind, length := be.Uint32(h[12:]), be.Uint32(h[16:])
		if be.Uint64(h[:]) != optionReplyMagic || be.Uint32(h[8:]) != code || length > maxOptionReply {
			return fmt.Errorf("invalid reply to option %d", code)
		}
		p := make([]byte, length)
		if _, err := io.ReadFull(conn, p); err != nil {
			return err
		}
		switch {
		case kind == repAck:
			return nil
		case kind&repError != 0:
			return fmt.Errorf("the server refused option %d with error %d: %q", code, kind&^repError, p)
		}
		fn(kind, p)
	}
}

func appendString(p []byte, s string) []byte {
	return append(be.AppendUint32(p, uint32(len(s))), s...)
}
