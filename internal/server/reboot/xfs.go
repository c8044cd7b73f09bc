package reboot

// Any change to XFS appends to its log, but so does a read-only mount, such as that of the root file
// system by the initramfs. The log of a mounted file system is therefore read instead of hashed. The
// structures are described in "XFS Algorithms & Data Structures", chapters "Superblocks" and "Journaling Log".

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"sort"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/server"
)

const (
	// logWindow is how far the head of the log may move during a shutdown. It also covers the 2 MiB that
	// a mount clears in front of the head.
	logWindow = 4 << 20
	logBlock  = 512
	// recordMagic begins the header of a record, and the cycle follows it. Any other block begins with the cycle.
	recordMagic = 0xfeedbabe
)

// xfsLog is the evidence in the log of an XFS file system.
type xfsLog struct {
	Place redoubt.Extent `json:"place"` // on the file system's device
	// Window is the superblock, and the part of the log that contains its head.
	Window sample `json:"window"`
	// Beyond is the block after the window. If it is the same after the unmount, the head has not passed it.
	Beyond sample `json:"beyond"`
	// Head is set if the file system was still mounted at the end of the shutdown.
	Head logHead `json:"head,omitzero"`
	// Behind is the last records before Head. A restored copy has others, even if mounts move its head as far.
	Behind sample `json:"behind,omitzero"`
}

// logHead is where the next record will be written.
type logHead struct {
	Cycle uint64 `json:"cycle"` // counts the passes over the log, from 1
	Block uint64 `json:"block"`
}

func (s storage) headOf(device string) (h logHead) {
	if _, err := fmt.Sscanf(s.Text("/sys/fs/xfs/"+device+"/log/log_head_lsn"), "%d:%d", &h.Cycle, &h.Block); err != nil {
		return logHead{}
	}
	return h
}

// around returns the ranges of the device that hold n bytes of the log, which is a ring.
func (l xfsLog) around(off, n uint64) []redoubt.Extent {
	off, n = off%l.Place.Len, min(n, l.Place.Len)
	first := redoubt.Extent{Off: l.Place.Off + off, Len: min(n, l.Place.Len-off)}
	if first.Len == n {
		return []redoubt.Extent{first}
	}
	return []redoubt.Extent{first, {Off: l.Place.Off, Len: n - first.Len}}
}

// findHead returns the offset in the log of the first block that the present cycle has not written.
func (l xfsLog) findHead(device string) (off uint64, err error) {
	cycle := func(block int) uint32 {
		p, failure := read(device, redoubt.Extent{Off: l.Place.Off + uint64(block)*logBlock, Len: 8})
		if failure != nil {
			err = failure
			return 0
		} else if binary.BigEndian.Uint32(p) == recordMagic {
			p = p[4:]
		}
		return binary.BigEndian.Uint32(p)
	}
	present := cycle(0)
	head := sort.Search(int(l.Place.Len/logBlock), func(block int) bool { return cycle(block) != present })
	return uint64(head) * logBlock, err
}

// describeXFS returns the headers of the allocation groups, and the log. Both are nil if the log is on another device.
func (s storage) describeXFS(device string, super []byte) ([]piece, *xfsLog) {
	word := func(off int) uint64 { return uint64(binary.BigEndian.Uint32(super[off:])) }
	blockSize, logStart, groupBlocks, logBlocks := word(4), binary.BigEndian.Uint64(super[48:]), word(84), word(96)
	sector, groupBits := uint64(binary.BigEndian.Uint16(super[102:])), super[124]
	l := &xfsLog{Place: redoubt.Extent{Off: (logStart>>groupBits*groupBlocks + logStart&(1<<groupBits-1)) * blockSize, Len: logBlocks * blockSize}}
	if logStart == 0 || l.Place.Empty() || s.locate(device, l.Place) == nil {
		return nil, nil
	}
	headers := s.groupHeaders(device, word(88), groupBlocks, blockSize, sector)
	from, err := l.findHead(device)
	if err != nil || headers == nil {
		return nil, nil
	}
	window := min(logWindow, l.Place.Len/2)
	l.Window.Where = s.locate(device, append(l.around(from, window+logBlock), redoubt.Extent{Len: sector})...)
	l.Beyond.Where = s.locate(device, l.around(from+window, logBlock)...)
	l.Beyond.Sum = s.hash(l.Beyond.Where)
	return s.locate(device, headers...), l
}

// groupHeaders returns what xfs_repair and xfs_admin rewrite without using the log: the four headers of each
// allocation group, and the roots of the two trees that can change without them. The first superblock is left
// out, because a read-only mount writes it. The result is nil if there are too many groups, or one cannot be read.
func (s storage) groupHeaders(device string, groups, groupBlocks, blockSize, sector uint64) []redoubt.Extent {
	const reverseMapRoot, referenceCountRoot = 24, 88 // in the second header; 0 without that feature
	if groups == 0 || groups > maxGroups || sector < logBlock || blockSize > 64<<10 {
		return nil
	}
	var headers, roots []redoubt.Extent
	for group := range groups {
		headers = append(headers, redoubt.Extent{Off: group * groupBlocks * blockSize, Len: 4 * sector})
	}
	contents := readEach(s.deadline, headers, func(e redoubt.Extent) ([]byte, error) {
		return read(device, redoubt.Extent{Off: e.Off + sector, Len: logBlock})
	})
	if contents == nil {
		return nil
	}
	for i, header := range contents {
		for _, field := range []int{reverseMapRoot, referenceCountRoot} {
			if root := uint64(binary.BigEndian.Uint32(header[field:])); root > 0 && root < groupBlocks {
				roots = append(roots, redoubt.Extent{Off: headers[i].Off + root*blockSize, Len: blockSize})
			}
		}
	}
	headers[0] = redoubt.Extent{Off: sector, Len: 3 * sector}
	return append(headers, roots...)
}

// closeLog takes the evidence of a log that is no longer written. device is empty unless it is still mounted.
func (s storage) closeLog(l xfsLog, device string) *xfsLog {
	if s.unchanged(l.Beyond) {
		l.Window.Sum = s.hash(l.Window.Where)
	}
	if device != "" {
		l.Head = s.headOf(device)
		n := min(logWindow, l.Place.Len) / 8 // a mount does not clear this far, even in the smallest log
		l.Behind.Where = s.locate(device, l.around(l.Place.Len+l.Head.Block*logBlock-n, n)...)
		l.Behind.Sum = s.hash(l.Behind.Where)
	}
	return &l
}

// writtenByMounting returns what was written to a mounted file system since closeLog, or nil unless
// it was only mounted and unmounted.
func (s storage) writtenByMounting(l xfsLog, device string) []piece {
	then, now := l.Head, s.headOf(device)
	if then.Cycle == 0 || now.Cycle-then.Cycle > 1 || l.Place.Len == 0 {
		return nil
	}
	from := then.Block * logBlock
	n := (now.Cycle-then.Cycle)*l.Place.Len + now.Block*logBlock - from
	if n > min(logWindow, l.Place.Len) { // also if the head has moved back
		return nil
	}
	if n > 0 {
		records, err := read(device, l.around(from, n)...)
		if err != nil || !onlyMounts(records, then) {
			return nil
		}
	}
	return s.locate(device, append(l.around(from, n+logWindow), redoubt.Extent{Len: server.BlockSize})...)
}

// onlyMounts reports whether log consists of records that change nothing but the superblock. The first
// one must have been written at head.
func onlyMounts(log []byte, head logHead) bool {
	const blocksPerHeader = 64 // for which a block of the header has the first four bytes
	word := func(off int) int { return int(binary.BigEndian.Uint32(log[off:])) }
	if len(log) < logBlock || binary.BigEndian.Uint64(log[16:]) != head.Cycle<<32|head.Block {
		return false
	}
	for len(log) >= logBlock && binary.BigEndian.Uint32(log) == recordMagic {
		length, operations, buffer := word(12), word(40), word(320)
		header := max(1, (buffer+blocksPerHeader*logBlock-1)/(blocksPerHeader*logBlock)) * logBlock
		end := header + (length+logBlock-1)/logBlock*logBlock
		if end > len(log) {
			return false
		}
		data := slices.Clone(log[header:min(end, header+blocksPerHeader*logBlock)])
		for i := range len(data) / logBlock { // the log has put its cycle there
			copy(data[i*logBlock:], log[44+4*i:][:4])
		}
		if !onlySuperblock(data, operations) {
			return false
		}
		log = log[end:]
	}
	return len(log) == 0
}

// onlySuperblock judges the operations of a record.
func onlySuperblock(data []byte, operations int) bool {
	const (
		headerSize   = 12
		unmount      = 0x20
		transaction  = 0x5452414e
		bufferFormat = 0x123c
	)
	for range operations {
		if len(data) < headerSize || int(binary.BigEndian.Uint32(data[4:])) > len(data)-headerSize {
			return false
		}
		flags, body := data[9], data[headerSize:][:binary.BigEndian.Uint32(data[4:])]
		switch {
		case flags == unmount, len(body) == 0: // the latter starts or commits a transaction
		case len(body) == 16 && binary.NativeEndian.Uint32(body) == transaction:
		case len(body) >= 16 && binary.NativeEndian.Uint16(body) == bufferFormat && binary.NativeEndian.Uint64(body[8:]) == 0: // the buffer is at block 0
		case bytes.HasPrefix(body, []byte("XFSB")):
		default:
			return false
		}
		data = data[headerSize+len(body):]
	}
	return true
}
