package guestfs

import (
	"encoding/binary"
	"fmt"
)

// The layout is that of Linux's Documentation/filesystems/ext4.
const (
	superblockAt = 1024
	rootInode    = 2

	featureRecover = 0x4
	featureMetaBG  = 0x10
	feature64Bit   = 0x80
	// With those: filetype, extent, mmp, flex_bg, ea_inode, metadata_csum_seed, large_dir,
	// inline_data, encrypt, casefold.
	knownFeatures = 0x3e7d6
)

// FS is a file system of the ext family. It may be used concurrently.
type FS struct {
	// Warning says why a mount may show something else; empty: it would not.
	Warning string

	volume   Volume
	replayed map[int64]journaled // by block

	blockSize, inodeSize, descriptorSize int64
	inodes, groupInodes                  int64
	firstBlock, groupBlocks              int64
	firstMetaGroup, journalInode         int64
	features                             int64 // the incompatible ones
	sparseSuper                          bool
}

// Open reads the volume's file system. One of another format is redoubt.ErrInvalid.
func Open(v Volume) (*FS, error) {
	format, err := v.Format()
	if err != nil {
		return nil, err
	}
	if format != "ext4" {
		return nil, UnsupportedFormat(format)
	}
	f := &FS{volume: v}
	if err := f.readSuperblock(); err != nil {
		return nil, err
	}
	if f.features&featureRecover == 0 {
		return f, nil
	}
	if err := f.replay(); err != nil {
		return nil, err
	}
	return f, f.readSuperblock() // it may have grown
}

func (f *FS) readSuperblock() error {
	b := make([]byte, 1024)
	if err := f.read(b, superblockAt); err != nil {
		return err
	}
	f.inodes, f.firstBlock, f.groupBlocks, f.groupInodes = le32(b, 0), le32(b, 0x14), le32(b, 0x20), le32(b, 0x28)
	f.features, f.sparseSuper, f.journalInode, f.firstMetaGroup = le32(b, 0x60), le32(b, 0x64)&1 != 0, le32(b, 0xe0), le32(b, 0x104)
	f.blockSize, f.inodeSize, f.descriptorSize = 1024<<le32(b, 0x18), 128, 32
	if revision := le32(b, 0x4c); revision > 0 {
		f.inodeSize = le16(b, 0x58)
	}
	if f.features&feature64Bit != 0 {
		f.descriptorSize = le16(b, 0xfe)
	}
	switch {
	case f.features&^knownFeatures != 0:
		return unsupported(fmt.Sprintf("ext4 with the unsupported feature flags %#x", f.features&^knownFeatures))
	case f.blockSize < 1024 || f.blockSize > 64<<10, f.inodeSize < 128, f.descriptorSize < 32 || f.descriptorSize > 512, f.groupInodes == 0:
		return damaged("the superblock has invalid sizes")
	}
	return nil
}

// read fills p as the volume would be after the replay of its journal.
func (f *FS) read(p []byte, off int64) error {
	if err := f.volume.read(p, off); err != nil || len(f.replayed) == 0 {
		return err
	}
	for at := off - off%f.blockSize; at < off+int64(len(p)); at += f.blockSize {
		j, ok := f.replayed[at/f.blockSize]
		if !ok {
			continue
		}
		b := make([]byte, f.blockSize)
		if err := f.volume.read(b, j.block*f.blockSize); err != nil {
			return err
		}
		if j.escaped {
			binary.BigEndian.PutUint32(b, journalMagic)
		}
		copy(p[max(at-off, 0):], b[max(off-at, 0):])
	}
	return nil
}

func (f *FS) block(n int64) ([]byte, error) {
	b := make([]byte, f.blockSize)
	return b, f.read(b, n*f.blockSize)
}

// inodeTable returns the first block of the inodes of a block group.
func (f *FS) inodeTable(group int64) (int64, error) {
	perBlock := f.blockSize / f.descriptorSize
	meta := group / perBlock
	block := superblockAt/f.blockSize + 1 + meta
	if f.features&featureMetaBG != 0 && meta >= max(f.firstMetaGroup, 1) {
		block = f.firstBlock + meta*perBlock*f.groupBlocks
		if !f.sparseSuper { // else only odd groups have a copy of the superblock
			block++
		}
	}
	d := make([]byte, 64)
	err := f.read(d[:min(f.descriptorSize, 64)], block*f.blockSize+group%perBlock*f.descriptorSize)
	return le32(d, 0x8) | le32(d, 0x28)<<32, err
}

func (f *FS) inode(n int64) (*File, error) {
	if n < 1 || n > f.inodes {
		return nil, damaged(fmt.Sprintf("inode %d does not exist", n))
	}
	table, err := f.inodeTable((n - 1) / f.groupInodes)
	if err != nil {
		return nil, err
	}
	b := make([]byte, f.inodeSize)
	if err := f.read(b, table*f.blockSize+(n-1)%f.groupInodes*f.inodeSize); err != nil {
		return nil, err
	}
	return newFile(f, n, b)
}
