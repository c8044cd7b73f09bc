package reboot

// The structures are described in the kernel's Documentation/filesystems/ext4.

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/redoubt-dr/redoubt"
	"github.com/redoubt-dr/redoubt/internal/base/extents"
	"github.com/redoubt-dr/redoubt/internal/server"
)

// maxDescriptors is more bytes than any contiguous table of group descriptors has.
const maxDescriptors = 256 << 20

var (
	ext4Superblock = redoubt.Extent{Off: 0x400, Len: 0x400}
	// writtenByFsck is the time of the last write, the count of written bytes and the checksum. Even if fsck
	// finds nothing to do, it writes the journal's superblock back, and may then update them.
	writtenByFsck = []redoubt.Extent{{Off: 0x430, Len: 4}, {Off: 0x578, Len: 8}, {Off: 0x7fc, Len: 4}}
)

// ext4Super is a superblock of ext2, ext3 or ext4.
type ext4Super []byte

func (p ext4Super) word(off int) uint64 { return uint64(binary.LittleEndian.Uint32(p[off:])) }
func (p ext4Super) blockSize() uint64   { return 1024 << min(p.word(0x18), 6) }

func (p ext4Super) hasJournal() bool   { return p.word(0x5c)&0x4 != 0 && p.word(0xe0) != 0 }
func (p ext4Super) sparseSuper2() bool { return p.word(0x5c)&0x200 != 0 }
func (p ext4Super) metaGroups() bool   { return p.word(0x60)&0x10 != 0 }
func (p ext4Super) is64Bit() bool      { return p.word(0x60)&0x80 != 0 }
func (p ext4Super) hasMMP() bool       { return p.word(0x60)&0x100 != 0 }
func (p ext4Super) sparseSuper() bool  { return p.word(0x64)&0x1 != 0 }

// describeExt4 says where the evidence of v is. It leaves v without evidence if the superblock is invalid.
func (s storage) describeExt4(v *volume, device string, super ext4Super) {
	headers := super.groupHeaders()
	if headers == nil {
		return
	}
	v.Volatile = s.locate(device, redoubt.Extent{Len: server.BlockSize})
	if super.hasMMP() { // fsck writes the block that guards against a second mount
		block := binary.LittleEndian.Uint64(super[0x168:])
		v.Volatile = append(v.Volatile, s.locate(device, redoubt.Extent{Off: block * super.blockSize(), Len: super.blockSize()})...)
	}
	// The journal's superblock counts the transactions. That tells a frozen copy from the present state
	// even after fsck, so only with it may the evidence leave something out.
	if journal, ok := super.findJournal(device); ok {
		v.Evidence.Where = s.locate(device, slices.Concat(s.keptByFsck(device, super), []redoubt.Extent{journal}, headers)...)
		v.Superblock.Where = s.locate(device, ext4Superblock)
	} else {
		v.Evidence.Where = s.locate(device, append(headers, ext4Superblock)...)
	}
}

// keptByFsck returns the ranges of the superblock that an uneventful fsck does not change on the disk.
func (s storage) keptByFsck(device string, super ext4Super) []redoubt.Extent {
	const uuid, uuidSize, cipherBlock = 0x68, 16, 16
	if at := s.locate(device, redoubt.Extent{Off: ext4Superblock.Off + uuid, Len: uuidSize}); at != nil {
		if stored, _ := read(s.deviceNamed(at[0].Disk), at[0].Extent); bytes.Equal(stored, super[uuid:][:uuidSize]) {
			return extents.Without(ext4Superblock, writtenByFsck)
		}
	}
	return extents.Without(ext4Superblock, extents.Widen(slices.Clone(writtenByFsck), cipherBlock)) // dm-crypt is in between
}

// groupHeaders returns the descriptors of the block groups, and the backups of the superblock.
func (p ext4Super) groupHeaders() []redoubt.Extent {
	blocks, firstBlock, groupBlocks, descriptor := p.word(0x4), p.word(0x14), p.word(0x20), uint64(32)
	if p.is64Bit() {
		blocks, descriptor = blocks|p.word(0x150)<<32, p.word(0xfc)>>16
	}
	size := p.blockSize()
	if blocks <= firstBlock || blocks > redoubt.MaxDiskSize || groupBlocks == 0 || descriptor == 0 || descriptor > size {
		return nil
	}
	start := func(group uint64) uint64 { return (firstBlock + group*groupBlocks) * size }
	groups, perBlock := (blocks-firstBlock-1)/groupBlocks+1, size/descriptor
	tableBlocks := (groups-1)/perBlock + 1
	contiguous := tableBlocks
	if p.metaGroups() {
		contiguous = min(max(p.word(0x104), 1), tableBlocks)
	}
	if contiguous > maxDescriptors/size {
		return nil
	}
	headers := []redoubt.Extent{{Off: (ext4Superblock.Off/size + 1) * size, Len: contiguous * size}}
	backups := p.backupGroups(groups)
	for _, group := range backups {
		headers = append(headers, redoubt.Extent{Off: start(group), Len: ext4Superblock.Len})
	}
	// With meta_bg, each further block of descriptors is in the first group that it describes. The limit is
	// safe, because the kernel and e2fsprogs update the superblock whenever they have changed a descriptor.
	for i := contiguous; i < min(tableBlocks, contiguous+maxGroups); i++ {
		e := redoubt.Extent{Off: start(i * perBlock), Len: size}
		if everyGroup := !p.sparseSuper() && !p.sparseSuper2(); everyGroup || slices.Contains(backups, i*perBlock) {
			e.Off += size
		}
		headers = append(headers, e)
	}
	return headers
}

// backupGroups returns the groups that begin with a backup of the superblock. Without sparse_super, so do the others.
func (p ext4Super) backupGroups(groups uint64) []uint64 {
	backups := []uint64{p.word(0x24c), p.word(0x250)}
	if !p.sparseSuper2() {
		backups = []uint64{1}
		for _, base := range []uint64{3, 5, 7} {
			for group := base; group < groups; group *= base {
				backups = append(backups, group)
			}
		}
	}
	return slices.DeleteFunc(backups, func(group uint64) bool { return group == 0 || group >= groups })
}

// findJournal returns the superblock of an internal journal. It follows the superblock's copy of the
// journal's block map to the first block.
func (p ext4Super) findJournal(device string) (_ redoubt.Extent, ok bool) {
	const (
		extentMagic, journalMagic = "\x0a\xf3", "\xc0\x3b\x39\x98"
		maxDepth                  = 5
	)
	if !p.hasJournal() {
		return redoubt.Extent{}, false
	}
	node := p[0x10c:]
	for range maxDepth + 1 {
		block := node.word(0) // ext3 has no extents
		if isTree, isLeaf := string(node[:2]) == extentMagic, node.word(4)>>16 == 0; isTree && isLeaf {
			block = node.word(16)>>16<<32 | node.word(20)
		} else if isTree {
			block = node.word(20)&0xffff<<32 | node.word(16)
		}
		e := redoubt.Extent{Off: block * p.blockSize(), Len: 1024}
		data, err := read(device, e)
		if err != nil || len(data) == 0 {
			break
		} else if string(data[:2]) != extentMagic {
			return e, string(data[:4]) == journalMagic
		}
		node = data
	}
	return redoubt.Extent{}, false
}
