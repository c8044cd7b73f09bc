package blockdev

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"

	"github.com/pojntfx/go-nbd/pkg/protocol"

	"github.com/redoubt-dr/redoubt"
)

// agreed is what a client learns in the handshake.
type agreed struct {
	size        uint64
	flags       uint16
	sector      uint32 // the smallest block that the server advises, 0 if it does not
	description string // what the server says that the export is
	queued      bool   // the socket can hold the replies to all of the kernel's requests
}

// negotiate is the client's side of the handshake, up to transmission: the
// kernel wants sockets on which it is over. Replies are simple, because the
// kernel knows no others.
func negotiate(nc net.Conn, export string) (agreed, error) { return negotiateQueue(nc, export, nil) }

// negotiateQueue is negotiate. For a device of the kernel, it also describes the device, and tries to
// make room for the replies to all requests.
func negotiateQueue(nc net.Conn, export string, device *deviceOption) (agreed, error) {
	fail := func(err error) (agreed, error) {
		return agreed{}, &redoubt.Error{Op: "negotiate NBD export", Object: export, Err: err}
	}
	var hello protocol.NegotiationNewstyleHeader
	if err := binary.Read(nc, binary.BigEndian, &hello); err != nil {
		return fail(err)
	}
	if hello.OldstyleMagic != protocol.NEGOTIATION_MAGIC_OLDSTYLE || hello.OptionMagic != protocol.NEGOTIATION_MAGIC_OPTION ||
		hello.HandshakeFlags&protocol.NEGOTIATION_HANDSHAKE_FLAG_FIXED_NEWSTYLE == 0 {
		return fail(fmt.Errorf("the server does not support NBD with the fixed newstyle handshake: %w", redoubt.ErrInvalid))
	}
	b := binary.BigEndian.AppendUint32(nil, uint32(hello.HandshakeFlags&(protocol.NEGOTIATION_HANDSHAKE_FLAG_FIXED_NEWSTYLE|handshakeNoZeroes)))
	var got agreed
	if device != nil {
		if _, err := nc.Write(b); err != nil {
			return fail(err)
		}
		queued, err := queueReplies(nc)
		if _, local := nc.(*net.UnixConn); err == nil && local {
			err = device.send(nc)
		}
		if err != nil {
			return fail(err)
		}
		b, got.queued = nil, queued
	}
	b, _ = binary.Append(b, binary.BigEndian, protocol.NegotiationOptionHeader{OptionMagic: protocol.NEGOTIATION_MAGIC_OPTION,
		ID: protocol.NEGOTIATION_ID_OPTION_GO, Length: uint32(4 + len(export) + 2 + 2*2)})
	b = binary.BigEndian.AppendUint32(b, uint32(len(export)))
	b = append(b, export...)
	b = binary.BigEndian.AppendUint16(b, 2)
	b = binary.BigEndian.AppendUint16(b, protocol.NEGOTIATION_TYPE_INFO_DESCRIPTION)
	b = binary.BigEndian.AppendUint16(b, protocol.NEGOTIATION_TYPE_INFO_BLOCKSIZE)
	if _, err := nc.Write(b); err != nil {
		return fail(err)
	}
	for {
		h, data, err := readOptionReply(nc)
		if err != nil {
			return fail(err)
		}
		switch {
		case h.Type == protocol.NEGOTIATION_TYPE_REPLY_INFO:
			got.learn(data)
		case h.Type == protocol.NEGOTIATION_TYPE_REPLY_ACK && got.size > 0:
			return got, nil
		case h.Type == protocol.NEGOTIATION_TYPE_REPLY_ERR_UNKNOWN:
			return fail(redoubt.ErrNotFound)
		default:
			return fail(fmt.Errorf("the NBD server refused the request with error %#x %.200q: %w", h.Type, data, redoubt.ErrInvalid))
		}
	}
}

func readOptionReply(r io.Reader) (h protocol.NegotiationReplyHeader, data []byte, err error) {
	if err := binary.Read(r, binary.BigEndian, &h); err != nil {
		return h, nil, err
	}
	if h.ReplyMagic != protocol.NEGOTIATION_MAGIC_REPLY || h.Length > maxOption {
		return h, nil, fmt.Errorf("the NBD server sent a malformed reply: %w", redoubt.ErrInvalid)
	}
	data = make([]byte, h.Length)
	_, err = io.ReadFull(r, data)
	return h, data, err
}

// learn takes in an information reply; it passes over what it does not know.
func (a *agreed) learn(data []byte) {
	if len(data) < 2 {
		return
	}
	switch binary.BigEndian.Uint16(data) {
	case protocol.NEGOTIATION_TYPE_INFO_EXPORT:
		var info protocol.NegotiationReplyInfo
		if _, err := binary.Decode(data, binary.BigEndian, &info); err == nil {
			a.size, a.flags = info.Size, info.TransmissionFlags
		}
	case protocol.NEGOTIATION_TYPE_INFO_BLOCKSIZE:
		var info protocol.NegotiationReplyBlockSize
		if _, err := binary.Decode(data, binary.BigEndian, &info); err == nil {
			a.sector = info.MinimumBlockSize
		}
	case protocol.NEGOTIATION_TYPE_INFO_DESCRIPTION:
		a.description = string(data[2:])
	}
}
