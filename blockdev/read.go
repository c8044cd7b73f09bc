package blockdev

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/redoubt-dr/redoubt"
)

// readNow answers a READ from memory and page cache, or reports false if it is
// long or would wait.
func (c *conn) readNow(req request) bool {
	if req.len > inlineRead {
		return false
	}
	if req.len == 0 && c.structured { // a chunk of data must not be empty
		c.out = appendChunk(c.out, chunkDone, chunkNone, req.cookie, 0)
		c.vol.disk.count.read(req)
		c.told.add(classRead, req.at)
		return true
	}
	head := c.dataHeadLen()
	b := c.room(head + int(req.len))
	if req.len > 0 && !c.vol.disk.tryRead(b[head:], req.off) {
		c.out = c.out[:len(c.out)-len(b)]
		return false
	}
	c.dataHead(b[:0], req)
	c.vol.disk.count.read(req)
	c.told.add(classRead, req.at)
	return true
}

// readLater hands a READ or BLOCK_STATUS to a worker. When all are busy the
// reader loop waits, and so the client.
func (c *conn) readLater(req request) {
	if req.typ == cmdRead && c.vol.disk.isRemote(redoubt.Extent{Off: req.off, Len: uint64(req.len)}) {
		c.readRemotely(req)
		return
	}
	if !c.slow.TryAcquire(c.weight(req)) {
		c.commit()
		c.send()
		if err := c.slow.Acquire(c.ctx, c.weight(req)); err != nil {
			return // the connection is being given up
		}
	}
	select {
	case c.jobs <- req:
		return
	default:
	}
	if c.workers < c.srv.o.SlowReads {
		c.workers++
		c.wg.Add(1)
		go c.work(c.jobs)
	} else {
		c.commit()
		c.send()
	}
	c.jobs <- req
}

// weight is the memory that the answer to a slow request takes.
func (c *conn) weight(req request) int64 {
	switch {
	case req.typ == cmdBlockStatus:
		return maxDescriptors * 8
	case req.typ == cmdCache:
		return simpleLen
	case c.inPieces(req):
		return inlineRead
	}
	return int64(req.len)
}

// inPieces reports whether a READ may be answered by several chunks, so that a
// long one needs no long buffer.
func (c *conn) inPieces(req request) bool {
	mayFragment := c.structured && req.flags&cmdFlagDF == 0
	return mayFragment && req.typ == cmdRead && req.len > inlineRead
}

// work answers slow requests until jobs is closed.
func (c *conn) work(jobs <-chan request) {
	defer c.wg.Done()
	for req := range jobs {
		weight := c.weight(req)
		err := c.answerSlow(&req)
		c.slow.Release(weight)
		if errors.Is(err, errUnanswered) { // The data has left this node since readLater looked.
			c.wg.Go(func() { c.answerRemote(req) })
		} else if err != nil {
			c.raw.Close() // the reader loop notices
		}
	}
}

// answerSlow answers one slow request. After errUnanswered, req is what remains to be read. After any
// other error the connection cannot go on.
func (c *conn) answerSlow(req *request) error {
	switch req.typ {
	case cmdBlockStatus:
		return c.write(c.blockStatus(*req))
	case cmdCache:
		return c.write(c.prefetch(*req))
	}
	return c.answerRead(req, c.stream)
}

// answerRead is answerSlow for a READ. It calls noBuffer if the server's budget is used up.
func (c *conn) answerRead(req *request, noBuffer func(*request) error) error {
	c.vol.disk.count.slowReads.Add(1)
	b := c.srv.reads.buffer(c.bufferLen(*req))
	if b == nil {
		return noBuffer(req)
	}
	defer c.srv.reads.give(b)
	return c.readInto(*b, req)
}

func (c *conn) bufferLen(req request) int {
	if c.inPieces(req) {
		return pieceBuffer
	}
	return c.dataHeadLen() + int(req.len)
}

// readInto answers a READ by way of b, which has bufferLen bytes.
func (c *conn) readInto(b []byte, req *request) error {
	if c.inPieces(*req) {
		return c.readPieces(b, req, c.write)
	}
	if err := c.read(b[c.dataHeadLen():], req.off); err != nil {
		return c.readFailed(b, *req, req.off, err, c.write)
	}
	c.dataHead(b[:0], *req)
	c.vol.disk.count.read(*req)
	c.vol.observe(classRead, req.at, c.vol.g.clock(), 1)
	return c.write(b)
}

func (c *conn) read(p []byte, off uint64) error { return c.vol.disk.readContext(c.remote.ctx, p, off) }

// readFailed handles a failure of the backing at off. It either returns errUnanswered, or counts the
// failure and sends it to the client.
func (c *conn) readFailed(b []byte, req request, off uint64, err error, send func([]byte) error) error {
	if interrupted := c.vol.disk.remote != nil && c.remote.ctx.Err() != nil; interrupted || c.waitsAfter(err) {
		return fmt.Errorf("%w: %w", errUnanswered, err)
	}
	c.vol.disk.count.errors.Add(1)
	c.log.Warn("cannot read the disk for an NBD client", "off", off, "of", req.off, "len", req.len, "err", err)
	return send(c.appendRefusal(b[:0], req, errnoOf(err)))
}

// readPieces answers a long READ by OFFSET_DATA chunks, or one that tells of an
// error. It removes from req what it has sent, because no chunk may be sent twice.
func (c *conn) readPieces(b []byte, req *request, send func([]byte) error) error {
	head := c.dataHeadLen()
	for req.len > 0 {
		n := min(req.len, inlineRead)
		if err := c.read(b[head:head+int(n)], req.off); err != nil {
			return c.readFailed(b, *req, req.off, err, send)
		}
		flags := uint16(0)
		if n == req.len {
			flags = chunkDone
			c.vol.disk.count.reads.Add(1)
		}
		c.vol.disk.count.readBytes.Add(uint64(n))
		binary.BigEndian.AppendUint64(appendChunk(b[:0], flags, chunkOffsetData, req.cookie, 8+int(n)), req.off)
		if err := send(b[:head+int(n)]); err != nil {
			return err
		}
		req.off, req.len = req.off+uint64(n), req.len-n
	}
	return nil
}

// prefetch answers CACHE. It is a hint: what the backing makes of it is not told.
func (c *conn) prefetch(req request) []byte {
	if p, ok := c.vol.disk.backing.(prefetcher); ok && req.len > 0 {
		p.Prefetch(redoubt.Extent{Off: req.off, Len: uint64(req.len)})
	}
	return appendSimple(nil, req.cookie, 0)
}

// dataHeadLen is the length of what precedes the data of a READ's answer.
func (c *conn) dataHeadLen() int {
	if c.structured {
		return structuredLen + 8
	}
	return simpleLen
}

// dataHead appends what precedes the data of a successful READ.
func (c *conn) dataHead(b []byte, req request) {
	if !c.structured {
		appendSimple(b, req.cookie, 0)
		return
	}
	b = appendChunk(b, chunkDone, chunkOffsetData, req.cookie, 8+int(req.len))
	binary.BigEndian.AppendUint64(b, req.off)
}

// refuse answers a READ or BLOCK_STATUS with an error.
func (c *conn) refuse(req request, errno uint32) {
	c.vol.disk.count.errors.Add(1)
	c.out = c.appendRefusal(c.out, req, errno)
}

func (c *conn) appendRefusal(b []byte, req request, errno uint32) []byte {
	if !c.structured {
		return appendSimple(b, req.cookie, errno)
	}
	b = appendChunk(b, chunkDone, chunkError, req.cookie, 6)
	b = binary.BigEndian.AppendUint32(b, errno)
	return binary.BigEndian.AppendUint16(b, 0) // no message
}

func (c *counters) read(req request) {
	c.reads.Add(1)
	c.readBytes.Add(uint64(req.len))
}

// maxDescriptors bounds the answer to one BLOCK_STATUS.
const maxDescriptors = 1024

// blockStatus tells which parts of the range are holes, and so zeros.
func (c *conn) blockStatus(req request) []byte {
	limit := maxDescriptors
	if req.flags&cmdFlagReqOne != 0 {
		limit = 1
	}
	body := binary.BigEndian.AppendUint32(nil, contextAllocationID)
	n := 0
	add := func(length uint64, state uint32) {
		if length > 0 && n < limit {
			body = binary.BigEndian.AppendUint32(body, uint32(length))
			body = binary.BigEndian.AppendUint32(body, state)
			n++
		}
	}
	e := redoubt.Extent{Off: req.off, Len: uint64(req.len)}
	for at := e.Off; at < e.End() && n < limit; {
		d, ok := c.vol.disk.nextData(at)
		if d = d.Intersect(e); !ok || d.Empty() {
			add(e.End()-at, stateHole|stateZero)
			break
		}
		add(d.Off-at, stateHole|stateZero)
		add(d.Len, 0)
		at = d.End()
	}
	return append(appendChunk(nil, chunkDone, chunkStatus, req.cookie, len(body)), body...)
}
