package nbdclient

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/redoubt-dr/redoubt"
)

func chunk(flags, kind uint16, cookie uint64, payload []byte) []byte {
	h := be.AppendUint16(be.AppendUint16(be.AppendUint32(nil, structuredReplyMagic), flags), kind)
	return appendString(be.AppendUint64(h, cookie), string(payload))
}

func dataChunk(flags uint16, off uint64, data string) []byte {
	return chunk(flags, chunkData, 1, append(be.AppendUint64(nil, off), data...))
}

// parse feeds replies to a read of 4 bytes at offset 100, which is request 1, and to a block
// status query, which is request 2. It returns the data if the read has succeeded.
func parse(replies []byte, background byte) (data []byte, err error) {
	e := redoubt.Extent{Off: 100, Len: 4}
	read := &request{command: cmdRead, extent: e, data: bytes.Repeat([]byte{background}, 4), done: make(chan struct{})}
	c := &Client{pending: map[uint64]*request{1: read, 2: {command: cmdBlockStatus, extent: e, done: make(chan struct{})}}}
	for in := bytes.NewReader(replies); err == nil && in.Len() > 0; {
		err = c.readReply(in)
	}
	if c.pending[1] == nil && read.err == nil {
		data = read.data
	}
	return data, err
}

var (
	validRead = slices.Concat(dataChunk(0, 102, "cd"), chunk(chunkDone, chunkHole, 1, be.AppendUint32(be.AppendUint64(nil, 100), 2)))

	invalidReplies = map[string][]byte{
		"short read":      dataChunk(chunkDone, 100, "abc"),
		"overlap and gap": slices.Concat(dataChunk(0, 100, "ab"), dataChunk(chunkDone, 101, "bc")),
		"before the read": dataChunk(chunkDone, 99, "abcd"),
		"after the read":  dataChunk(chunkDone, 101, "abcd"),
		"no data":         be.AppendUint64(be.AppendUint64(nil, uint64(simpleReplyMagic)<<32), 1),
		"unknown request": chunk(chunkDone, chunkNone, 3, nil),
		"no status":       chunk(chunkDone, chunkNone, 2, nil),
		"empty status":    chunk(chunkDone, chunkStatus, 2, make([]byte, 12)),
		"other context":   chunk(chunkDone, chunkStatus, 2, bytes.Repeat([]byte{1}, 12)),
	}
)

func TestReplies(t *testing.T) {
	if data, err := parse(validRead, 'x'); err != nil || string(data) != "\x00\x00cd" {
		t.Errorf("valid reply: %q, %v", data, err)
	}
	for name, reply := range invalidReplies {
		if data, err := parse(reply, 'x'); data != nil || !errors.Is(err, errReply) {
			t.Errorf("%s: %q, %v", name, data, err)
		}
	}
}

// FuzzReply checks that a successful read never leaves old bytes in the caller's buffer.
func FuzzReply(f *testing.F) {
	f.Add(validRead)
	f.Add(chunk(chunkDone, chunkError+1, 1, []byte{0, 0, 0, 5, 0, 1, 'x'}))
	for _, reply := range invalidReplies {
		f.Add(reply)
	}
	f.Fuzz(func(t *testing.T, replies []byte) {
		a, _ := parse(replies, 'a')
		b, _ := parse(replies, 'b')
		if !bytes.Equal(a, b) {
			t.Fatalf("the result depends on the buffer: %q and %q", a, b)
		}
	})
}
