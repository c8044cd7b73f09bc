package guestfs

import (
	"cmp"
	"maps"
)

// The journal of ext3 and ext4, JBD2.
const (
	journalMagic = 0xc03b3998

	blockDescriptor = 1
	blockCommit     = 2
	blockRevoke     = 5

	journalRevoke = 0x1
	journal64Bit  = 0x2
	journalSumV2  = 0x8
	journalSumV3  = 0x10
	journalFast   = 0x20

	tagEscaped  = 0x1
	tagSameUUID = 0x2
	tagLast     = 0x8

	maxReplayed = 1 << 19 // blocks: twice the largest journal that mke2fs chooses
)

// journaled is where the journal has the newest content of a block.
type journaled struct {
	block   int64
	escaped bool // it begins with journalMagic, which is stored as zeros
}

// journal reads the ring of transactions once.
type journal struct {
	file                 *File
	features             int64
	first, end, at, left int64 // blocks of the file

	// Of the transaction under way.
	sequence uint32
	written  map[int64]journaled
	revoked  []int64
}

// replay finds what a mount would copy out of the journal. Most points are of a mounted
// file system: without it, files that were synced in its last half minute would be missing.
func (f *FS) replay() error {
	const stale = ", so the newest changes may be missing; use a test failover to see them"
	if f.journalInode == 0 {
		f.Warning = "the file system's journal is on another device" + stale
		return nil
	}
	file, err := f.inode(f.journalInode)
	if err != nil {
		return err
	}
	j := &journal{file: file, left: 1, written: map[int64]journaled{}}
	b, err := j.read()
	if err != nil {
		return err
	}
	j.end, j.first, j.sequence, j.at, j.features = be32(b, 0x10), be32(b, 0x14), uint32(be32(b, 0x18)), be32(b, 0x1c), be32(b, 0x28)
	j.left = j.end
	if j.features&journalFast != 0 { // they lie behind the ring
		f.Warning = "the file system's fast commits are not replayed" + stale
		j.end -= cmp.Or(be32(b, 0x54), 256)
	}
	switch {
	case be32(b, 0) != journalMagic || be32(b, 0xc) != f.blockSize:
		return damaged("the file system's journal has no superblock")
	case j.at == 0: // it is empty
	case j.features&^(journalRevoke|journal64Bit|journalSumV2|journalSumV3|journalFast) != 0:
		f.Warning = "the file system's journal has asynchronous commits or unknown features and is not replayed" + stale
	default:
		f.replayed, err = j.committed()
	}
	return err
}

// committed returns the blocks of complete transactions. A point keeps the order of writes,
// so a transaction whose commit block is there is complete.
func (j *journal) committed() (map[int64]journaled, error) {
	out := map[int64]journaled{}
	for len(out)+len(j.written)+len(j.revoked) <= maxReplayed {
		b, err := j.read()
		if err != nil || be32(b, 0) != journalMagic || uint32(be32(b, 8)) != j.sequence {
			return out, err
		}
		if j.features&(journalSumV2|journalSumV3) != 0 {
			b = b[:len(b)-4]
		}
		switch be32(b, 4) {
		case blockDescriptor:
			if err := j.describe(b[12:]); err != nil {
				return nil, err
			}
		case blockRevoke:
			j.revoke(b)
		case blockCommit:
			maps.Copy(out, j.written)
			for _, block := range j.revoked {
				delete(out, block)
			}
			j.sequence, j.written, j.revoked = j.sequence+1, map[int64]journaled{}, nil
		default:
			return out, nil
		}
	}
	return nil, unsupported("a file system whose journal exceeds the supported length")
}

// describe reads the tags that say where the next blocks belong.
func (j *journal) describe(tags []byte) error {
	for size := j.tagSize(); len(tags) >= size; {
		home, flags := be32(tags, 0), tags[7]
		if j.features&journal64Bit != 0 {
			home |= be32(tags, 8) << 32
		}
		block, err := j.next()
		j.written[home] = journaled{block, flags&tagEscaped != 0}
		if err != nil || flags&tagLast != 0 {
			return err
		}
		if tags = tags[size:]; flags&tagSameUUID == 0 {
			tags = tags[min(16, len(tags)):]
		}
	}
	return nil
}

func (j *journal) tagSize() int {
	if j.features&journalSumV3 != 0 {
		return 16
	}
	size := 8
	if j.features&journal64Bit != 0 {
		size += 4
	}
	if j.features&journalSumV2 != 0 {
		size += 2
	}
	return size
}

func (j *journal) revoke(b []byte) {
	for at, end := int64(16), min(be32(b, 12), int64(len(b))); at+4 <= end; at += 4 {
		block := be32(b, at)
		if j.features&journal64Bit != 0 && at+8 <= end {
			at += 4
			block = block<<32 | be32(b, at)
		}
		j.revoked = append(j.revoked, block)
	}
}

// next returns the block of the volume that comes next in the ring.
func (j *journal) next() (int64, error) {
	if j.left--; j.left < 0 {
		return 0, damaged("the records of the file system's journal form an endless loop")
	}
	block, _, err := j.file.locate(j.at)
	if j.at++; j.at >= j.end {
		j.at = j.first
	}
	return block, err
}

func (j *journal) read() ([]byte, error) {
	block, err := j.next()
	if err != nil {
		return nil, err
	}
	return j.file.fs.block(block)
}
